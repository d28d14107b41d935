package main

import (
	"regexp"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/hamgr/hamgr/cmd/internal/command"
)

func walk(c *cobra.Command, visit func(*cobra.Command)) {
	visit(c)
	for _, sub := range c.Commands() {
		walk(sub, visit)
	}
}

// TestCommandsAgree walks the command tree. What a user has learned from one command must hold for the others.
func TestCommandsAgree(t *testing.T) {
	n := newNode(t)
	shorthands := map[string]string{}
	walk((&app{&command.App{}}).root(), func(c *cobra.Command) {
		path := strings.Fields(c.CommandPath())[1:]
		c.Flags().VisitAll(func(f *pflag.Flag) {
			if known, seen := shorthands[f.Name]; seen && known != f.Shorthand {
				t.Errorf("%s --%s: got the shorthand %q, want %q as elsewhere",
					c.CommandPath(), f.Name, f.Shorthand, known)
			}
			shorthands[f.Name] = f.Shorthand
			if f.Value.Type() != "duration" {
				return
			}
			for _, value := range []string{"500ms", "30s", "2h", "7d", "1d12h"} {
				code, out, errOut := n.Hamgr(t, append(path, "--"+f.Name+"="+value, "--help")...)
				if code != 0 || strings.Contains(out, "(default 0s)") {
					t.Errorf("%s --%s %s: got exit code %d and\n%s%s",
						c.CommandPath(), f.Name, value, code, out, errOut)
				}
			}
		})

		for _, sub := range c.Commands() {
			if sub.Name() == "list" && c.Name() != "backup" { // hamgr backup ls backs up a guest of that name.
				n.Want(t, 2, "", "did you mean list?", append(path, "ls")...)
			}
		}
	})
}

func TestFamiliarVerbs(t *testing.T) {
	n := newNode(t)
	for line, want := range map[string]string{
		"restart web1":         "did you mean reboot?",
		"shutdown web1":        "did you mean stop?",
		"resize web1 vda 10G":  "did you mean grow?",
		"snapshot-list web1":   "did you mean snapshot list?",
		"edit web1":            "use virsh",
		"reload":               "did you mean config reload?",
		"config check":         "hamgr serve --check",
		"token rm x":           "did you mean revoke?",
		"restor web1":          "did you mean restore?",
		"solo web1 virsh list": "put -- before the command",
		"restart web1 --force": "did you mean reboot?",
	} {
		n.Want(t, 2, "", want, strings.Fields(line)...)
	}

	dangerous := regexp.MustCompile(`mean.*(restore|rollback|release|failover|chaos)`)
	for verb := range strings.FieldsSeq("restart reset resume resize reload remove rename rescan revert repair recreate " +
		"destroy undefine suspend save migrate-setspeed create clone kill isolate mask cat show re res fail") {
		if _, _, errOut := n.Hamgr(t, verb, "web1"); dangerous.MatchString(errOut) {
			t.Errorf("%s: got %q, want no destructive command", verb, errOut)
		}
	}
}
