package main

import (
	"cmp"
	"strings"

	"github.com/hamgr/hamgr/hamgr/config"
)

// configurationIntro is the introduction of both the page and the man page.
var configurationIntro = []string{
	"hamgr reads its settings from `" + config.DefaultPath + "`. Every key is optional, and a host that has joined a " +
		"cluster needs none. Unknown keys are errors. Write durations with a unit, as in `25ms`, `8s` or `30d`. Values " +
		"from a fixed list, such as log levels, can be in upper or lower case.",
	"A dot in a name on this page stands for nesting, and `[]` for an item of a list.",
	"Run `hamgr serve --check` to validate the file. Each key below says how a change is applied. For a reload, run " +
		"`systemctl reload hamgr`, which does not affect the guests. For a restart, run " +
		"`hamgr drain --until-restart && systemctl restart hamgr` on one host at a time, unless the key says otherwise. " +
		"With only two hosts, the guests have no replica meanwhile, so a script must add `--allow-no-replica=GUEST` " +
		"to the drain for each.",
}

const configurationExample = `second_addr: 192.168.1.11
sync_mib_per_s: 80
alarms:
  - type: alertmanager
    url: http://10.0.0.9:9093`

// facts returns the type, the default and what a change needs, as sentences.
func (s setting) facts() string {
	text := "Type: " + s.kind + "."
	if s.standard != "" {
		text += " Default: " + codeSpan(s.standard) + "."
	}
	return text + " Applied by: " + s.appliedBy() + "."
}

func configurationPage(settings []setting) string {
	m := newMarkdown("Configuration reference")
	m.block(strings.Join(configurationIntro, "\n\n"))
	m.code("yaml", configurationExample)
	var rows [][]string
	for _, s := range settings {
		if s.kind != "section" && !strings.Contains(s.path, "[]") {
			rows = append(rows, []string{linkTo(s.path), s.kind, cmp.Or(codeSpan(s.standard), "none"), s.appliedBy()})
		}
	}
	m.table([]string{"Key", "Type", "Default", "Applied by"}, rows)
	for _, s := range settings {
		m.block("##" + strings.Repeat("#", strings.Count(s.path, ".")) + " " + s.path)
		m.block(escape(s.meaning))
		m.block(s.facts())
	}
	return m.String()
}
