package main

import (
	"fmt"
	"strings"
)

func configurationManPage(settings []setting) string {
	var b strings.Builder
	fmt.Fprintf(&b, ".\\\" %s\n", generatedBy)
	b.WriteString(".TH HAMGR.YAML 5 \"\" hamgr \"hamgr manual\"\n.nh\n.ad l\n")
	b.WriteString(".SH NAME\nhamgr.yaml \\- configuration file of hamgr\n.SH DESCRIPTION\n")
	b.WriteString(roff(strings.Join(configurationIntro, "\n.PP\n")) + "\n.SH KEYS\n")
	for _, s := range settings {
		fmt.Fprintf(&b, ".TP\n.B %s\n\\&%s\n.br\n%s\n", s.path, roff(s.meaning), roff(s.facts()))
	}
	fmt.Fprintf(&b, ".SH EXAMPLE\n.EX\n%s\n.EE\n", roff(configurationExample))
	b.WriteString(".SH SEE ALSO\n.BR hamgr (1),\n.BR hamgr\\-serve (1)\n")
	return b.String()
}

// roff escapes text for a man page, and sets code spans in bold.
func roff(text string) string {
	parts := strings.Split(strings.NewReplacer(`\`, `\e`, "-", `\-`).Replace(text), "`")
	for i := 1; i < len(parts); i += 2 {
		parts[i] = `\fB` + parts[i] + `\fR`
	}
	return strings.Join(parts, "")
}
