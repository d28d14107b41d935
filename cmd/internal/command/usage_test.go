package command

import (
	"strings"
	"testing"

	"github.com/spf13/cobra"
)

func TestUsageErrorsArePlain(t *testing.T) {
	n := newNode(t)
	for want, args := range map[string][]string{
		`invalid --max-pause "ten": must be a whole number`:        {"protect", "x", "--max-pause", "ten"},
		`invalid --max-pause "99999999999999999999": out of range`: {"protect", "x", "--max-pause", "99999999999999999999"},
		`invalid --rate "99999999999999999999": out of range`:      {"verify", "x", "--rate", "99999999999999999999"},
		`invalid --rate "-1": must be a whole number that is not`:  {"verify", "x", "--rate", "-1"},
		`invalid --timeout "5": must be a duration with a unit`:    {"drain", "h1", "--timeout", "5"},
		`invalid --wait "maybe": must be true or false`:            {"protect", "x", "--wait=maybe"},
		`unknown flag: --bakup; did you mean --backup?`:            {"protect", "x", "--bakup", "h2"},
		`unknown command "stauts"; did you mean status?`:           {"stauts"},
		`unknown command "lisst"; did you mean list?`:              {"node", "lisst"},
		`unknown command "replcae"; did you mean replace?`:         {"scale", "replcae"},
		`unexpected argument "h1"; usage: hamgr node list`:         {"node", "list", "h1"},
		`missing argument; usage: hamgr mode <guest>`:              {"mode", "web1"},
		`too many arguments; usage: hamgr move <guest> [<host>]`:   {"move", "web1", "h1", "h2"},
	} {
		n.Want(t, 2, "", want, args...)
	}
	if len(n.Asked) > 0 {
		t.Errorf("got requests %q, want none", n.Asked)
	}
}

func TestSnapshotVerbsOfOtherTools(t *testing.T) {
	n := newNode(t)
	for line, want := range map[string]string{
		"snapshot-create-as": "snapshot create", "listsnapshot": "snapshot list", "snapshot-revert": "snapshot revert",
		"delsnapshot": "snapshot delete", "snapshot take": "create", "snapshot ls": "list", "snapshot rollback": "revert",
		"snapshot rm": "delete", "node rm": "remove",
	} {
		n.Want(t, 2, "", "did you mean "+want+"?", strings.Fields(line+" web1")...)
	}
}

func TestAliases(t *testing.T) {
	root := (&App{}).Root(AllCommands)
	for alias, want := range map[string]string{"list": "status", "migrate": "move"} {
		if c, _, err := root.Find([]string{alias}); err != nil || c.Name() != want {
			t.Errorf("%s: got %s (%v), want %s", alias, c.Name(), err, want)
		}
	}
}

func TestUsage(t *testing.T) {
	n := newNode(t)
	n.Want(t, 2, "", "unknown command", "dance")
	n.Want(t, 2, "", "unknown flag: --fast\n  run 'hamgr protect --help' for usage", "protect", "x", "--fast")
	n.Want(t, 2, "", "missing argument; usage: hamgr protect <guest>", "protect")
	n.Want(t, 2, "", "unknown command", "node", "lisst")
	n.Want(t, 2, "", "unknown output format \"xml\"\n  use -o table", "status", "-o", "xml")
	n.Want(t, 2, "", "invalid --epoch 500µs: must be a whole number", "protect", "x", "--epoch", "500us")
	n.Want(t, 2, "", "invalid --epoch 0s", "protect", "x", "--epoch", "0")
	n.Want(t, 2, "", "invalid --probe-interval 0s", "protect", "x", "--probe", "tcp://x:1", "--probe-interval", "0")
	n.Want(t, 2, "", "--probe-failures requires --probe", "protect", "x", "--probe-failures", "2")
	n.Want(t, 0, "hamgr protect web1 --backup h2", "", "protect", "--help")
	n.Want(t, 0, "bash completion", "", "completion", "bash")
	n.Want(t, 0, "hamgr ", "", "version")
	n.Want(t, 0, `"go": "go1`, "", "version", "-o", "json")
	if len(n.Asked) > 0 {
		t.Errorf("got the requests %q, want none", n.Asked)
	}
}

func TestExtraArgumentAfterAListFlag(t *testing.T) {
	for _, c := range []struct{ line, want string }{
		{"list --without h1 h2", "; separate the values of --without with commas, without spaces"},
		{"list --allow h1 h2", "; repeat --allow for each value"},
		{"one x --without h1 h2", "; separate the values of --without with commas, without spaces"},
		{"one x --name h1 h2", "[flags]"},
	} {
		var out strings.Builder
		a := &App{Out: &out, ErrOut: &out}
		root := a.Root(func(*App) (list []*cobra.Command) {
			for use, args := range map[string]cobra.PositionalArgs{"list": cobra.NoArgs, "one": cobra.ExactArgs(1)} {
				sub := &cobra.Command{Use: use, Args: args, Run: func(*cobra.Command, []string) {}}
				sub.Flags().StringSlice("without", nil, "")
				sub.Flags().StringArray("allow", nil, "")
				sub.Flags().String("name", "", "")
				list = append(list, sub)
			}
			return list
		})
		if code := a.Run(t.Context(), root, strings.Fields(c.line)); code != 2 || !strings.Contains(out.String(), c.want+"\n") {
			t.Errorf("%s: got exit code %d and %q, want 2 and %q", c.line, code, &out, c.want)
		}
	}
}
