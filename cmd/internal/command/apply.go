package command

import (
	"cmp"
	"fmt"
	"io"
	"net/http"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/hamgr/hamgr/cmd/internal/guestfile"
	"github.com/hamgr/hamgr/hamgr/client"
	"github.com/hamgr/hamgr/hamgr/core"
)

// applied is what hamgr apply has done, or would do.
type applied struct {
	Steps  []guestfile.Step `json:"steps"`
	Others []string         `json:"others,omitempty"` // protected guests that the file lacks
	DryRun bool             `json:"dry_run,omitempty"`
}

func (a *App) apply() *cobra.Command {
	var out applied
	var prune bool
	var limit time.Duration
	c := &cobra.Command{
		Use: "apply <file>", GroupID: "Guests", Short: "Protect the guests of a file, with their options", Args: cobra.ExactArgs(1),
		Long: `Show how the guests of a YAML file differ from the orders in force, and then protect or change them. The keys are the flags of
hamgr protect, and an option that is left out gets its default. hamgr status -o yaml writes such a file, and - is standard input.

  guests:
    db1: {probe: "tcp://10.0.0.5:5432", prefer: h1}
    web1: {after: [db1], anti_affinity: web}
    mail:`,
		Example: "  hamgr status -o yaml > guests.yaml\n  hamgr apply guests.yaml --dry-run\n  hamgr apply guests.yaml",
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			if out.Steps, out.Others, err = a.plan(cmd, args[0], prune); err != nil {
				return err
			}
			a.tell(func(w io.Writer) { showSteps(w, out) })
			status := 0
			if len(out.Steps) > 0 && !out.DryRun {
				if err := Confirm(cmd, "%d of the orders change.", len(out.Steps)); err != nil {
					return err
				}
				status = a.takeSteps(cmd, out.Steps, limit)
			}
			return a.finish(out, status)
		},
	}
	c.Flags().BoolVar(&out.DryRun, "dry-run", false, "only show the difference")
	c.Flags().BoolVar(&prune, "prune", false, "also end the protection of guests that the file lacks")
	c.Flags().DurationVar(&limit, "timeout", copyLimit, "how long to wait for each first copy; it continues after that")
	return Confirmed(c)
}

// tell shows something to people before the result, and nothing with -o json.
func (a *App) tell(table func(io.Writer)) {
	if a.format != "json" {
		_ = a.Print(nil, table) // the result fails alike
	}
}

// finish ends a command that has told people each step, and each error.
func (a *App) finish(result any, status int) error {
	if err := a.Print(result, func(io.Writer) {}); err != nil || status == 0 {
		return err
	}
	return &exitStatus{status, nil}
}

func (a *App) plan(cmd *cobra.Command, path string, prune bool) (steps []guestfile.Step, others []string, err error) {
	from := cmd.InOrStdin()
	if path != "-" {
		f, err := os.Open(path)
		if err != nil {
			return nil, nil, client.Failure(client.CodeNotFound, "hamgr status -o yaml writes such a file", "%v", err)
		}
		defer f.Close()
		from = f
	}
	file, err := guestfile.Read(from)
	if err != nil {
		return nil, nil, client.Failure(client.CodeBadRequest, "hamgr apply --help has an example", "%s: %v", path, err)
	}
	s, err := a.Client().Status(cmd.Context())
	if err = cmp.Or(err, s.Known()); err != nil {
		return nil, nil, err
	}
	if steps, others, err = file.Plan(s, prune); err != nil {
		return nil, nil, client.Failure(client.CodeBadRequest, "nothing was changed", "%s: %v", path, err)
	}
	return steps, others, nil
}

func showSteps(w io.Writer, plan applied) {
	signs := map[guestfile.Action]string{guestfile.Protect: "+", guestfile.Change: "~", guestfile.Unprotect: "-"}
	for _, step := range plan.Steps {
		fmt.Fprintln(w, signs[step.Action], step.Action, step.Guest)
		for _, d := range step.Differences {
			if step.Action == guestfile.Protect {
				fmt.Fprintf(w, "    %s: %s\n", d.Key, d.To)
			} else {
				fmt.Fprintf(w, "    %s: %s -> %s\n", d.Key, cmp.Or(d.From, "(default)"), cmp.Or(d.To, "(default)"))
			}
		}
	}
	if len(plan.Steps) == 0 {
		fmt.Fprintln(w, "nothing differs")
	}
	if len(plan.Others) > 0 {
		fmt.Fprintf(w, "Not in the file, and left as they are: %s. --prune ends their protection.\n", strings.Join(plan.Others, ", "))
	}
}

// takeSteps goes on after a failure, and returns the exit code of the first one.
func (a *App) takeSteps(cmd *cobra.Command, steps []guestfile.Step, limit time.Duration) (status int) {
	one := *a
	if a.format == "json" {
		one.Out = io.Discard
	}
	for i, step := range steps {
		if err := one.takeStep(cmd, step, limit); err != nil {
			steps[i].Failed, status = err.Error(), cmp.Or(status, a.fail(err, cmd.CommandPath()))
		}
		if cmd.Context().Err() != nil {
			return 1
		}
	}
	return status
}

func (a *App) takeStep(cmd *cobra.Command, step guestfile.Step, limit time.Duration) (err error) {
	ctx, done := cmd.Context(), step.Guest+" is no longer protected"
	switch step.Action {
	case guestfile.Protect:
		return a.protectOne(cmd, step.ProtectRequest(), true, limit)
	case guestfile.Unprotect:
		err = a.Client().Do(ctx, http.MethodDelete, protectionPath(step.Guest), nil, nil)
	default:
		var p core.Protection
		q := step.ChangeRequest()
		if err = a.Client().Do(ctx, http.MethodPatch, protectionPath(step.Guest), q, &p); err == nil && q.Mode != "" {
			_, err = a.waitForMode(ctx, p, q.Mode, changeLimit)
		}
		done = step.Guest + ": options updated"
	}
	if err == nil {
		a.tell(func(w io.Writer) { fmt.Fprintln(w, done) })
	}
	return err
}

// showFile is hamgr status -o yaml.
func (a *App) showFile(cmd *cobra.Command, guests []string) error {
	s, err := a.Client().Status(cmd.Context())
	if err = cmp.Or(err, s.Known()); err != nil {
		return err
	}
	for _, name := range guests {
		p, err := s.Guest(name)
		if err != nil {
			return err
		}
		s.Protections = []client.ProtectionStatus{p}
	}
	return guestfile.Of(s).Write(a.Out)
}
