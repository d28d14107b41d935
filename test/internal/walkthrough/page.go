package main

import (
	"errors"
	"fmt"
	"io/fs"
	"regexp"
	"strings"
)

// block is a fenced code block of the page.
type block struct {
	section  string
	commands []command
}

// command is a whole sh block, or a line with a prompt in a console block.
type command struct {
	host   string // empty in an sh block, whose hosts are named in the text
	script string
	shown  []string // the lines that the page shows as its output
}

var (
	headingOrBlock = regexp.MustCompile("(?m)^## (.*)$|^```(.*)\n((?s).*?)^```$")
	indentedFence  = regexp.MustCompile("(?m)^[ \t>]+```")
	prompt         = regexp.MustCompile(`^(h[1-3])\$ (.*)`)
)

// readManual returns the code blocks of the walkthrough, and those in the first section of the outage guide.
func readManual(docs fs.FS) ([]block, error) {
	walkthrough, err := fs.ReadFile(docs, "walkthrough.md")
	if err != nil {
		return nil, err
	}
	outage, err := fs.ReadFile(docs, "outage.md")
	if err != nil {
		return nil, err
	}
	const heading = "\n## "
	_, sections, _ := strings.Cut(string(outage), heading)
	first, _, _ := strings.Cut(sections, heading)
	return parsePage(string(walkthrough) + heading + first)
}

// parsePage returns the code blocks of a Markdown page.
func parsePage(page string) ([]block, error) {
	if indentedFence.MatchString(page) {
		return nil, errors.New("cannot run an indented or quoted code block")
	}

	var blocks []block
	var section string
	for _, match := range headingOrBlock.FindAllStringSubmatch(page, -1) {
		switch heading, language, text := match[1], match[2], match[3]; {
		case heading != "":
			section = heading
		case language == "sh":
			blocks = append(blocks, block{section, []command{{script: text}}})
		case language == "console":
			commands, err := parseConsole(text)
			if err != nil {
				return nil, fmt.Errorf("section %q: %w", section, err)
			}
			blocks = append(blocks, block{section, commands})
		default:
			return nil, fmt.Errorf("section %q: cannot run a block in the language %q", section, language)
		}
	}
	return blocks, nil
}

func parseConsole(text string) ([]command, error) {
	var commands []command
	for line := range strings.Lines(text) {
		line = strings.TrimSpace(line)
		if match := prompt.FindStringSubmatch(line); match != nil {
			commands = append(commands, command{host: match[1], script: match[2]})
			continue
		}
		if len(commands) == 0 {
			return nil, fmt.Errorf("%q has no prompt", line)
		}
		last := &commands[len(commands)-1]
		last.shown = append(last.shown, line)
	}
	return commands, nil
}
