package main

import (
	"strings"
	"testing"

	"github.com/hamgr/hamgr/test/surface/inside"
)

func TestCommandsPageRepeatsNothing(t *testing.T) {
	yes, force := inside.Flag{Name: "yes", Usage: "ask nothing"}, inside.Flag{Name: "force", Usage: "cut the power"}
	command := func(path, group, long string, flags ...inside.Flag) inside.Command {
		return inside.Command{
			Path: path, Usage: path + " [flags]", Group: group, Short: "About " + path, Long: long,
			Example: "  " + path, Flags: flags,
		}
	}
	stop, backup := command("hamgr stop", "Guests", "Stop it.", force, yes), command("hamgr backup", "Backups", "", yes)
	stop.Usage, stop.Example, stop.Aliases = "hamgr stop <guest> [flags]", "  hamgr stop web1", []string{"halt"}
	backup.Commands = []inside.Command{command("hamgr backup restore", "", "Restore it.", force, yes)}
	completion := command("hamgr completion", "", "")
	completion.Commands = []inside.Command{command("hamgr completion bash", "", "")}
	root := command("hamgr", "", "", inside.Flag{Name: "url", Usage: "a host"})
	root.Commands = []inside.Command{stop, backup, command("hamgr restore", "Backups", "Restore it.", force, yes), completion}
	l := &list{programs: map[string]inside.Report{
		"hamgr": {Root: root}, "hamgr-client": {Root: inside.Command{Path: "hamgr", Commands: root.Commands[:1]}},
	}}

	page := strings.Join(strings.Fields(l.commandsPage()), " ")
	const table, common = "| Flag | Default | Description | |---|---|---| ", "[Common](#common-flags): `--yes`"
	for _, want := range []string{
		"marked (host). Guests: - [`hamgr stop`](#hamgr-stop): About hamgr stop Backups: - [`hamgr backup`](#hamgr-backup) (host):",
		"About hamgr restore Other: - [`hamgr completion`](#hamgr-completion) (host): About hamgr completion The network",
		"## Common flags " + table + "| `--yes` | | ask nothing | ## hamgr About hamgr. Global flags: " + table +
			"| `--url` | | a host | ## hamgr stop ```text hamgr stop <guest> ``` Aliases: `halt` Stop it. " + table +
			"| `--force` | | cut the power | " + common + " ```sh hamgr stop web1 ``` ## hamgr backup About hamgr backup. " +
			common + " ### hamgr backup restore The same as [`hamgr restore`](#hamgr-restore). ## hamgr restore Restore it.",
		"## hamgr completion ```text hamgr completion <bash> ``` ##",
	} {
		if !strings.Contains(page, want) {
			t.Errorf("got\n%s\nwant it to contain\n%s", page, want)
		}
	}
}
