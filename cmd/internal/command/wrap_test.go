package command

import (
	"fmt"
	"io"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/test/check"
	"github.com/hamgr/hamgr/test/commandtest"
)

func wantText(t *testing.T, got, want string) {
	t.Helper()
	if got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
}

func TestFit(t *testing.T) {
	long := "/" + strings.Repeat("x", 35)
	for name, c := range map[string]struct{ text, want string }{
		"full line":  {"one two three four five six seven eight.\n", "one two three four five six seven eight.\n"},
		"message":    {"one two three four five six seven eight. nine\nten\n", "one two three four five six seven eight.\n  nine\nten\n"},
		"label":      {"warning: one two three four five six seven", "warning: one two three four five six\n         seven"},
		"advice":     {"  one two three four five six seven eight", "  one two three four five six seven\n    eight"},
		"row":        {"  h1   ok   one two three four five six seven", "  h1   ok   one two three four five six\n            seven"},
		"wide row":   {"2027-01-04 14:20:59  protect  one two three", "2027-01-04 14:20:59  protect  one two\n    three"},
		"prompt":     {"one two three four five. Continue? [y/N] ", "one two three four five. Continue?\n  [y/N] "},
		"path":       {"warning: cannot open " + long + " now", "warning: cannot open\n    " + long + "\n         now"},
		"long path":  {"cannot open " + long + long, "cannot open\n" + long + long},
		"quoted":     {`one two three four five six "/my disks/a b"`, "one two three four five six\n  \"/my disks/a b\""},
		"join":       {"  hamgr join " + long + long + "\n", "  hamgr join " + long + long + "\n"},
		"argument":   {"  rm '/a disk of a guest" + long + "'", "  rm '/a disk of a guest" + long + "'"},
		"command":    {"To apply them, run: hamgr tune web1 --yes", "To apply them, run:\n  hamgr tune web1 --yes"},
		"prose":      {"please run hamgr explain web1 for more details", "please run hamgr explain web1 for more\n  details"},
		"sentence":   {"please run hamgr explain web1. Then retry", "please run hamgr explain web1. Then\n  retry"},
		"comment":    {"  cp /old/state /new/state   # its TPM state", "  # its TPM state\n  cp /old/state /new/state"},
		"no comment": {"web1  # one two three four five six seven", "web1  # one two three four five six\n      seven"},
		"wide":       {strings.Repeat("数据库Ａ ", 4) + "数据库", strings.Repeat("数据库Ａ ", 3) + "数据库Ａ\n  数据库"},
		"combining":  {strings.Repeat("cafe\u0301 ", 7) + "cafe", strings.Repeat("cafe\u0301 ", 7) + "cafe"},
	} {
		t.Run(name, func(t *testing.T) {
			wantText(t, fit(c.text, 40), c.want)
			wantText(t, fit(c.want, 40), c.want)
			wantText(t, fit(c.text, 0), c.text)
		})
	}
}

func TestTableFitsTheTerminal(t *testing.T) {
	const words = "one two three four five six seven"
	for name, c := range map[string]struct {
		head string
		rows [][]string
		want string
	}{
		"wide characters": {"GUEST\tHOST", [][]string{{"数据库", ""}}, "GUEST   HOST\n数据库  -\n"},
		"last column": {
			"GUEST\tHOST\tCAUSE", [][]string{{"web1", "h1", words}},
			"GUEST  HOST  CAUSE\nweb1   h1    one two three four five six\n             seven\n",
		},
		"middle column": {
			"GUEST\tCAUSE\tHOST\tMODE", [][]string{{"web1", words + " eight", "h1", "buffer"}, {"db1", "none", "", ""}},
			"GUEST  CAUSE\nweb1   one two three four five six seven\n       eight\n  HOST: h1, MODE: buffer\ndb1    none\n",
		},
		"path": {
			"HOST\tROLE\tFILE", [][]string{{"h1", "primary", "/var/lib/libvirt/images/web1"}},
			"HOST  ROLE\nh1    primary\n  FILE: /var/lib/libvirt/images/web1\n",
		},
		"narrow rest": {
			"HOST\tROLE\tWHY", [][]string{{"h1", "a former primary", words}},
			"HOST  ROLE\nh1    a former primary\n  WHY: one two three four five six seven\n",
		},
		"short last column": {
			"HOST\tROLE\tWHY", [][]string{{"h1", "a former primary", "it has come back"}},
			"HOST  ROLE              WHY\nh1    a former primary  it has come back\n",
		},
		"names and values": {
			"guest\tweb1", [][]string{{"UUID", "6f1c2a9e-8d4b-4c57-9a31-0b7e5d2c4f12"}},
			"guest  web1\nUUID\n    6f1c2a9e-8d4b-4c57-9a31-0b7e5d2c4f12\n",
		},
		"adapted cell": {
			"DO\tHOST", [][]string{{"hamgr\tcheck", "h1"}}, "DO                  HOST\nhamgr-client check  h1\n",
		},
	} {
		t.Run(name, func(t *testing.T) {
			wantText(t, commandtest.InTerminal(t, 40, func(terminal io.Writer) {
				a := &App{Out: terminal, ClientOnly: true}
				a.PrintText(func(w io.Writer) { Table(w, c.head, c.rows) })
			}), c.want)
		})
	}
}

func TestOnlyTextInATerminalIsWrapped(t *testing.T) {
	const text = "one two three four five six seven eight nine"
	write := func(w io.Writer) {
		a := &App{Out: w, ErrOut: SafeWriter{W: w}}
		check.Must(t, a.Printf(nil, "%s\n", text))
		a.Warnf("%s", text)
		check.Must(t, a.PrintData(nil, text+"\n"))
		a.Format = "json"
		check.Must(t, a.Printf(text, ""))
	}
	const data = text + "\n\"" + text + "\"\n"
	wantText(t, commandtest.InTerminal(t, 40, write),
		"one two three four five six seven eight\n  nine\nwarning: one two three four five six\n         seven eight nine\n"+data)

	var pipe strings.Builder
	write(&pipe)
	wantText(t, pipe.String(), text+"\nwarning: "+text+"\n"+data)
}

func TestProgressStaysOnOneLine(t *testing.T) {
	t.Setenv("TERM", "xterm")
	const bars = "\r%[1]s[                    ] 0%%\r%[1]s[####################] 100%%\n"
	for columns, want := range map[uint16]string{
		0:  fmt.Sprintf(bars, "web1: copying "),
		42: fmt.Sprintf(bars, "web1: copying "),
		41: "web1: copying\n" + fmt.Sprintf(bars, ""),
		28: "web1: copying\n" + fmt.Sprintf(bars, ""),
	} {
		wantText(t, commandtest.InTerminal(t, columns, func(terminal io.Writer) {
			p := (&App{ErrOut: SafeWriter{W: terminal}}).Progress("web1: copying")
			p.Set(1, 1)
			p.End()
		}), want)
	}
}

func TestHelpIsWrappedToTheTerminal(t *testing.T) {
	help := commandtest.InTerminal(t, 60, func(terminal io.Writer) { run(t.Context(), []string{"--help"}, terminal, terminal) })
	for line := range strings.SplitSeq(help, "\n") {
		if len(line) > 60 {
			t.Errorf("got %q, want at most 60 columns", line)
		}
	}
	if !strings.Contains(help, "Getting started:") {
		t.Errorf("got %q, want the list of commands", help)
	}
}
