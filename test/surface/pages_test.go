package main

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

var (
	link     = regexp.MustCompile(`\]\(([^) ]+)\)`)
	heading  = regexp.MustCompile(`(?m)^#{1,6} +(.+)$`)
	notInID  = regexp.MustCompile(`[^\p{L}\p{N} _-]`)
	fenced   = regexp.MustCompile("(?ms)^```.*?^```")
	indented = regexp.MustCompile(`(?m)^(?: {4}|\t).*$`)
	inline   = regexp.MustCompile("`[^`\n]+`")
	called   = regexp.MustCompile("(?:^(?:`|\\s+(?:[#$] )?)|&& )((?:hamgr(?:-client|-dhcp|-nat)?|make) [^`|&;#()'\n]*)")
	flagName = regexp.MustCompile(`^--?[a-z][a-z-]*`)
	goFile   = regexp.MustCompile("`([a-z/-]+\\.go)`")
	folder   = regexp.MustCompile("`((?:cmd|hamgr|qmp|bufferqdisc|detector|storage|test|internal)(?:/[a-z0-9-]+)+)`")
)

// page is a file in Markdown.
type page struct {
	text    string
	anchors map[string]bool
}

func newPage(text string) page {
	p := page{text, map[string]bool{}}
	for _, m := range heading.FindAllStringSubmatch(fenced.ReplaceAllString(text, ""), -1) {
		title := link.ReplaceAllString(strings.ToLower(m[1]), "")
		p.anchors[strings.ReplaceAll(notInID.ReplaceAllString(title, ""), " ", "-")] = true
	}
	return p
}

// calls returns the commands that a page shows.
func (p page) calls() (list []string) {
	for _, block := range fenced.FindAllString(p.text, -1) {
		list = append(list, fencedCalls(block)...)
	}
	text := fenced.ReplaceAllString(p.text, "")
	for _, code := range []*regexp.Regexp{indented, inline} {
		for _, part := range code.FindAllString(text, -1) {
			for _, m := range called.FindAllStringSubmatch(part, -1) {
				list = append(list, m[1])
			}
		}
		text = code.ReplaceAllString(text, "")
	}
	return list
}

// fencedCalls returns the commands in a sh block, and those after a prompt in a console block.
func fencedCalls(block string) (list []string) {
	language, body, _ := strings.Cut(strings.TrimPrefix(block, "```"), "\n")
	for line := range strings.Lines(strings.ReplaceAll(body, "\\\n", " ")) {
		line, prompted := strings.CutPrefix(line, "$ ")
		if language == "sh" && !strings.HasPrefix(line, "#") || language == "console" && prompted {
			for _, m := range called.FindAllStringSubmatch(" "+strings.TrimPrefix(line, "sudo "), -1) {
				list = append(list, strings.TrimSpace(m[1]))
			}
		}
	}
	return list
}

func TestFencedCalls(t *testing.T) {
	page := newPage("```sh\n# hamgr is a comment\nsudo hamgr drain \\\n--yes && hamgr status\n```\n" +
		"```console\n$ hamgr check\nhamgr is output\n```\n```text\nhamgr is text\n```\n")
	got, want := strings.Join(page.calls(), "; "), "hamgr drain  --yes; hamgr status; hamgr check"
	if got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

// wrong describes the first command or flag in a call that does not exist. known contains the lines of the surface,
// with the types of flags, and "command make TARGET".
func wrong(call string, known map[string]string) string {
	words := strings.Fields(call)
	path := words[0]
	for i := 1; i < len(words); i++ {
		word := words[i]
		_, command := known["command "+path+" "+word]
		_, group := known["group "+path]
		switch {
		case word == "--": // The rest belongs to another command.
			return ""
		case strings.HasPrefix(word, "-"):
			name := flagName.FindString(word)
			kind, found := known["flag "+path+" "+name]
			if name != "" && !found {
				return "no flag " + name
			}
			if kind != "bool" && !strings.Contains(word, "=") {
				i++ // its value
			}
		case command:
			path += " " + word
		case group && word == strings.ToLower(word) && !strings.Contains(word, "="):
			return "no command " + path + " " + word
		}
	}
	return ""
}

// TestPages checks that the links, commands, flags, packages and source files in the manual exist.
func TestPages(t *testing.T) {
	const top = "../.."
	now, err := today()
	if err != nil {
		t.Fatal(err)
	}
	known := map[string]string{"group make": ""}
	for _, line := range now {
		line, kind, _ := strings.Cut(line, ": ")
		known[line] = kind
		if command, ok := strings.CutPrefix(line, "command "); ok && strings.Contains(command, " ") {
			known["group "+command[:strings.LastIndex(command, " ")]] = ""
		}
	}
	for _, c := range mustCollect(t).programs["hamgr"].Root.Commands {
		if takesArguments(c) { // A word after it need not be a subcommand.
			delete(known, "group "+c.Path)
		}
	}
	makefile, err := os.ReadFile(filepath.Join(top, "Makefile"))
	if err != nil {
		t.Fatal(err)
	}
	for _, m := range regexp.MustCompile(`(?m)^([a-z-]+):`).FindAllStringSubmatch(string(makefile), -1) {
		known["command make "+m[1]] = ""
	}
	pages, sources := map[string]page{}, "\n"
	err = filepath.WalkDir(top, func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() && (d.Name() == "out" || d.Name() == ".git") {
			return filepath.SkipDir
		}
		if filepath.Ext(path) == ".go" {
			sources += path + "\n"
		}
		if filepath.Ext(path) == ".md" {
			text, err := os.ReadFile(path)
			pages[path] = newPage(string(text))
			return err
		}
		return nil
	})
	if err != nil || len(pages) < 10 {
		t.Fatalf("got %d pages and error %v, want the whole manual", len(pages), err)
	}
	for path, p := range pages {
		for _, call := range p.calls() {
			if what := wrong(call, known); what != "" {
				t.Errorf("%s: %q: %s", path, call, what)
			}
		}
		for _, m := range goFile.FindAllStringSubmatch(p.text, -1) {
			if !strings.Contains(sources, "/"+m[1]+"\n") {
				t.Errorf("%s: %s is not there", path, m[1])
			}
		}
		for _, m := range folder.FindAllStringSubmatch(p.text, -1) {
			if _, err := os.Stat(filepath.Join(top, m[1])); err != nil {
				t.Errorf("%s: there is no package %s", path, m[1])
			}
		}
		for _, m := range link.FindAllStringSubmatch(p.text, -1) {
			file, anchor, _ := strings.Cut(m[1], "#")
			if strings.Contains(file, ":") {
				continue // on another machine
			}
			to := path
			if file != "" {
				to = filepath.Join(filepath.Dir(path), file)
			}
			if _, err := os.Stat(to); err != nil {
				t.Errorf("%s: %s is not there", path, m[1])
			} else if anchor != "" && !pages[to].anchors[anchor] {
				t.Errorf("%s: %s has no such heading", path, m[1])
			}
		}
	}
}

// TestWrong checks that TestPages would notice mistakes that no page has today.
func TestWrong(t *testing.T) {
	known := map[string]string{"group hamgr": "", "group hamgr node": "", "command hamgr node": "",
		"command hamgr node list": "", "command hamgr drain": "",
		"flag hamgr drain --yes": "bool", "flag hamgr --as": "string"}
	for call, want := range map[string]string{
		"hamgr node list": "", "hamgr drain h2 --yes": "", "hamgr drian h2": "no command hamgr drian",
		"hamgr node lst": "no command hamgr node lst", "hamgr drain --no": "no flag --no",
		"hamgr drain h2 -- ls --no": "", "hamgr GUEST": "", "hamgr --as me drain": "",
		"hamgr me drain": "no command hamgr me",
	} {
		if got := wrong(call, known); got != want {
			t.Errorf("%s: got %q, want %q", call, got, want)
		}
	}
	p := newPage("# One: two `three`\n\nRun `hamgr drain h2`, or\n\n    # hamgr node list | head\n    hamgr is text\n")
	if calls := p.calls(); !p.anchors["one-two-three"] || len(calls) != 3 {
		t.Errorf("got the anchors %v and the calls %q, want one-two-three and 3 calls", p.anchors, calls)
	}
}
