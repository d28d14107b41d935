package virsh

import (
	"slices"
	"strings"
	"time"
)

// urgentCommands interrupt a guest's service anyway, and a script's next step relies on their effect.
var urgentCommands = []string{"suspend", "shutdown", "reboot", "domfsfreeze", "domfsthaw"}

// command is one run of virsh.
type command struct {
	domains []string // the names, UUIDs or IDs that it may act on
	urgent  bool     // it is one of urgentCommands, or freezes a guest with --quiesce
	looped  bool     // its script has just run another command
	began   time.Time
	runs    func() bool
}

// matters reports whether the command can still delay a checkpoint.
func (c command) matters() bool { return time.Since(c.began) < MaxDelay && c.runs() }

// parse interprets the arguments of virsh. It knows the syntax, but not the commands, which differ between versions.
func parse(args []string) command {
	var c command
	args = skipOwnOptions(args)
	lines := [][]string{args}
	if len(args) == 1 { // A single argument is a list of commands.
		lines = splitCommands(args[0])
	}
	for _, words := range lines {
		if len(words) == 0 {
			continue
		}
		c.domains = append(c.domains, domainsIn(words[1:])...)
		c.urgent = c.urgent || slices.Contains(urgentCommands, words[0]) || slices.Contains(words, "--quiesce")
	}
	return c
}

// skipOwnOptions removes the options before the command.
func skipOwnOptions(args []string) []string {
	withValue := []string{"--connect", "--debug", "--escape", "--keepalive-interval", "--keepalive-count", "--log"}
	for len(args) > 0 && strings.HasPrefix(args[0], "-") {
		option := args[0]
		args = args[1:]
		// Short options can be joined, as in -qc URI. The first one with a value takes the rest of the word, if any.
		short := !strings.HasPrefix(option, "--") && strings.IndexAny(option, "cdekKl") == len(option)-1
		if len(args) > 0 && (short || slices.Contains(withValue, option)) {
			args = args[1:]
		}
	}
	return args
}

// splitCommands splits a list of commands into their words, with virsh's rules for quotes.
func splitCommands(text string) [][]string {
	var (
		lines   [][]string
		words   []string
		word    strings.Builder
		quote   rune
		escaped bool
	)
	for _, c := range text + "\n" {
		switch {
		case escaped:
			word.WriteRune(c)
			escaped = false
		case c == '\\' && quote != '\'':
			escaped = true
		case quote == 0 && (c == '\'' || c == '"'):
			quote = c
		case c == quote: // An argument cannot contain a zero.
			quote = 0
		case quote != 0 || !strings.ContainsRune(" \t;\n", c):
			word.WriteRune(c)
		default:
			if word.Len() > 0 {
				words = append(words, word.String())
				word.Reset()
			}
			if c == ';' || c == '\n' {
				lines, words = append(lines, words), nil
			}
		}
	}
	return lines
}

// domainsIn returns the arguments of one command that can be its domain. That is the value of --domain, or else the first
// argument that belongs to no option. A word after an option can be either that option's value or the domain.
func domainsIn(args []string) []string {
	for i, arg := range args {
		if name, found := strings.CutPrefix(arg, "--domain="); found {
			return []string{name}
		}
		if arg == "--domain" && i+1 < len(args) {
			return args[i+1 : i+2]
		}
	}

	var domains []string
	mayBeValue := false
	for _, arg := range args {
		if strings.HasPrefix(arg, "--") {
			mayBeValue = arg != "--" && !strings.Contains(arg, "=")
			continue
		}
		domains = append(domains, arg)
		if !mayBeValue {
			break
		}
		mayBeValue = false
	}
	return domains
}
