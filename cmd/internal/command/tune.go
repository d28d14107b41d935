package command

import (
	"context"
	"fmt"
	"io"
	"regexp"
	"strings"

	"github.com/spf13/cobra"

	"github.com/hamgr/hamgr/hamgr/client"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/shell"
)

func (a *App) tune() *cobra.Command {
	var yes, undo, diff bool
	c := &cobra.Command{
		Use: "tune <guest>", GroupID: "Guests", Short: "Shorten the pauses of a guest's checkpoints", Args: cobra.ExactArgs(1),
		Long: `Shorten the pauses of a guest's checkpoints by changes to its definition. They take effect when the guest was shut down and started again.

Without --yes, the changes are only shown. Devices that the guest uses stay, and so do the names of its disks and network cards. Windows sees
no new hardware.`,
		Example: "  hamgr tune web1\n  hamgr tune web1 --diff\n  hamgr tune web1 --yes\n  hamgr tune web1 --undo", ValidArgsFunction: a.completeDomains,
		RunE: func(cmd *cobra.Command, args []string) error {
			var q *client.TuneRequest
			if yes || undo {
				q = &client.TuneRequest{Undo: undo}
			}
			t, err := a.Client().Tune(cmd.Context(), args[0], q)
			if err != nil {
				return err
			}
			return a.Print(t, func(w io.Writer) { tuning(w, t, undo, diff) })
		},
	}
	f := c.Flags()
	f.BoolVarP(&yes, "yes", "y", false, "change the definition")
	f.BoolVar(&undo, "undo", false, "undo the changes of --yes, except what was edited since")
	f.BoolVar(&diff, "diff", false, "show the XML that changes")
	c.MarkFlagsMutuallyExclusive("yes", "undo")
	return c
}

func tuning(w io.Writer, t client.Tuning, undo, diff bool) {
	name := shell.Arg(t.Domain)
	switch {
	case undo && len(t.Changes) == 0:
		fmt.Fprintf(w, "nothing to undo in the definition of %s\n", t.Domain)
	case undo:
		fmt.Fprintf(w, "the definition of %s is as it was before:\n", t.Domain)
	case t.Waits:
		fmt.Fprintf(w, "%s has a better definition already, which counts from its next start on: shut it down, and start it\n", t.Domain)
	case len(t.Changes) == 0:
		fmt.Fprintf(w, "no change of its definition would shorten the pauses of %s\n", t.Domain)
	case t.Done:
		fmt.Fprintf(w, "the definition of %s is changed. From its next start on, its pauses are %s:\n", t.Domain, shorter(t))
	case t.ExpectedMS > 0:
		fmt.Fprintf(w, "%s pauses for %.1f ms at each checkpoint. From its next start on, about %.0f ms, with these changes to its definition:\n", t.Domain, t.PauseMS, t.ExpectedMS)
	default:
		fmt.Fprintf(w, "%s can have pauses that are %s, from its next start on, with these changes to its definition:\n", t.Domain, shorter(t))
	}
	for _, line := range summary(t.Changes, undo) {
		fmt.Fprintln(w, " ", line)
	}
	if diff {
		for _, c := range t.Changes {
			difference(w, "-", c.Was)
			difference(w, "+", c.Is)
		}
	}
	for _, what := range t.Left {
		fmt.Fprintf(w, "kept, as it was edited since: %s\n", what)
	}
	for _, c := range t.LeftOut {
		fmt.Fprintf(w, "left out, as this host's QEMU does not start with it: %s (%s)\n", c.What, c.Why)
	}
	switch {
	case t.Done && t.PauseMS > 0: // it is protected
		fmt.Fprintf(w, "This counts when it was shut down and started again. A shutdown ends its protection: then hamgr protect %s\n", name)
	case t.Done && t.Running:
		fmt.Fprintln(w, "This counts when it was shut down and started again.")
	case !t.Done && len(t.Changes) > 0:
		fmt.Fprintf(w, "To apply them, run: hamgr tune %s --yes\n", name)
	}
	if t.Advice != "" && !t.Done && !undo {
		fmt.Fprintln(w, "Besides,", t.Advice)
	}
}

func shorter(t client.Tuning) string {
	if t.Saves == 0 {
		return "shorter"
	}
	return fmt.Sprintf("about %d %% shorter", t.Saves)
}

// summary has the devices that are taken out on one line.
func summary(changes []client.Change, undo bool) (lines []string) {
	var without []string
	for _, c := range changes {
		if strings.HasPrefix(c.What, "no ") {
			without = append(without, c.What)
		} else {
			lines = append(lines, c.What)
		}
	}
	if len(without) > 0 {
		lines = append(lines, strings.Join(without, ", "))
	}
	if undo {
		for i := range lines {
			lines[i] = "taken back: " + lines[i]
		}
	}
	return lines
}

// empty elements are written in one tag by people.
var empty = regexp.MustCompile(`(<\w[^<>]*)></[^<>]*>`)

func difference(w io.Writer, sign, element string) {
	if element != "" {
		fmt.Fprintln(w, " ", sign, empty.ReplaceAllString(element, "$1/>"))
	}
}

// showGain is for who looks at a protected guest, or has just protected it. Nothing is said if there is nothing to gain, or its host is too old to know.
func (a *App) showGain(ctx context.Context, w io.Writer, p core.Protection) {
	if p.Mode == core.ModeRestart || p.Function {
		return
	}
	if t, err := a.Client().Tune(ctx, p.Domain, nil); err == nil && t.Gain != "" {
		fmt.Fprintln(w, t.Gain)
	}
}
