package guest

import (
	"cmp"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/hamgr/hamgr/cmd/internal/command"
	"github.com/hamgr/hamgr/cmd/internal/guestfile"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
)

func (a *app) apply() *cobra.Command {
	var out applyResult
	var prune bool
	var limit time.Duration
	c := &cobra.Command{
		Use: "apply <file>", Short: "Protect guests as described in a YAML file",
		Args: cobra.ExactArgs(1),
		Long: `Protect guests as described in a YAML file (- for standard input). The keys are the flags of hamgr
protect, and an omitted option gets its default.

If any check of the plan fails, nothing is changed. --prune unprotects guests only after all other steps have succeeded,
and can be refused like hamgr unprotect.

  guests:
    db1: {probe: "tcp://10.0.0.5:5432", prefer: h1}
    web1: {after: [db1], anti_affinity: web}
    mail:`,
		Example: "  hamgr status -o yaml > guests.yaml\n  hamgr apply guests.yaml --dry-run",
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			if out.Steps, out.Others, err = a.planApply(cmd, args[0], prune); err != nil {
				return err
			}
			a.PrintText(func(w io.Writer) { showSteps(w, out) })
			if err := a.checkPlan(cmd.Context(), out.Steps); err != nil {
				return err
			}
			warnOfUnbufferedSteps(a.ErrOut, out.Steps)
			status := 0
			if len(out.Steps) > 0 && !out.DryRun {
				if err := command.Confirm(cmd, "This changes the protection of %d guests.", len(out.Steps)); err != nil {
					return err
				}
				status = a.runSteps(cmd, out.Steps, limit)
			}
			return a.Finish(out, status)
		},
	}

	c.Flags().BoolVar(&out.DryRun, "dry-run", false,
		"check the plan and show the differences, without changing anything")
	c.Flags().BoolVar(&prune, "prune", false, "also unprotect guests that are not in the file")
	c.Flags().DurationVar(&limit, "timeout", command.SyncTimeout,
		"how long to wait for each guest; the default is extended during a sync, which a timeout does not cancel")
	return command.WithYesFlag(c)
}

// planApply reads the file at path, or standard input for "-", and compares it with the cluster's protections. It
// returns the steps to take, and the protected guests that are not in the file.
func (a *app) planApply(cmd *cobra.Command, path string, prune bool) ([]guestfile.Step, []string, error) {
	input := cmd.InOrStdin()
	if path != "-" {
		f, err := os.Open(path)
		if err != nil {
			return nil, nil, apiv1.Failure(apiv1.CodeNotFound, "hamgr status -o yaml writes such a file", "%v", err)
		}
		defer f.Close()
		input = f
	}

	file, err := guestfile.Read(input)
	if err != nil {
		return nil, nil, apiv1.Failure(apiv1.CodeBadRequest, "hamgr apply --help has an example", "%s: %v", path, err)
	}
	for _, warning := range file.Warnings {
		fmt.Fprintf(a.ErrOut, "warning: %s: %s\n", path, warning)
	}
	s, err := a.LoadedStatus(cmd.Context())
	if err != nil {
		return nil, nil, err
	}

	steps, others, err := file.Plan(s, prune)
	if err != nil {
		return nil, nil, apiv1.Failure(apiv1.CodeBadRequest, "nothing was changed", "%s: %v", path, err)
	}
	for _, step := range steps {
		if step.Action == guestfile.Unprotect {
			p, _ := s.Guest(step.Guest) // The step comes from this status.
			a.warnOfLostWrites(p.Protection)
		}
	}
	return steps, others, nil
}

// applyResult is the JSON output of hamgr apply.
type applyResult struct {
	Steps  []guestfile.Step `json:"steps"`
	Others []string         `json:"others,omitempty"` // protected guests that are not in the file
	DryRun bool             `json:"dry_run,omitempty"`
}

func showSteps(w io.Writer, plan applyResult) {
	signs := map[guestfile.Action]string{guestfile.Protect: "+", guestfile.Change: "~", guestfile.Unprotect: "-"}
	for _, step := range plan.Steps {
		fmt.Fprintln(w, signs[step.Action], step.Action, step.Guest)
		for _, d := range step.Differences {
			if step.Action == guestfile.Protect {
				fmt.Fprintf(w, "    %s: %s\n", d.Key, optionValue(d.To))
			} else {
				fmt.Fprintf(w, "    %s: %s -> %s\n", d.Key, optionValue(d.From), optionValue(d.To))
			}
		}
	}
	if len(plan.Steps) == 0 {
		fmt.Fprintln(w, "nothing differs")
	}
	if len(plan.Others) > 0 {
		fmt.Fprintf(w, "Protected but not in the file: %s. Use --prune to unprotect them.\n",
			strings.Join(plan.Others, ", "))
	}
}

// optionValue formats the value of an option for a terminal or a CI log.
func optionValue(value string) string { return cmp.Or(core.CleanText(value), "(default)") }
