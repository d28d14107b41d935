package status

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/hamgr/hamgr/cmd/internal/command"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/client"
)

func (a *app) check() *cobra.Command {
	var options client.CheckOptions
	var all bool
	c := &cobra.Command{
		Use: "check [guest]", Args: cobra.MaximumNArgs(1),
		Short: "Check that this host or a guest meets hamgr's requirements",
		Long: `Check that this host meets hamgr's requirements, even before it joins a cluster. In a cluster, also check
the managers and the network.

With a guest name, check whether that running guest can be protected, and list how protection changes its behaviour. For
an unprotected guest, also measure its memory writes and the link to its backup host, and predict the overhead. A failed
measurement does not fail the check.

A terminal shows failures and warnings first. A pipe, -o wide and -o json have all rows, in the order of the checks.`,
		Example:           "  hamgr check\n  hamgr check web1 --mode restart",
		ValidArgsFunction: a.CompleteGuests,
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			a.WarnIfDown(cmd.Context(), strings.Join(args, ""))
			var results []apiv1.CheckResult
			switch {
			case len(args) > 0:
				results, err = a.Client().CheckGuestWith(cmd.Context(), args[0], options)
			case options.CopyShared:
				err = apiv1.Failure(apiv1.CodeBadRequest, "run hamgr check GUEST --copy-shared",
					"--copy-shared needs a guest")
			case options.Overlay:
				err = apiv1.Failure(apiv1.CodeBadRequest, "run hamgr check GUEST --overlay", "--overlay needs a guest")
			case options.Accept != "":
				err = apiv1.Failure(apiv1.CodeBadRequest, "run hamgr check GUEST --accept CODE", "--accept needs a guest")
			case options.Mode != "":
				err = apiv1.Failure(apiv1.CodeBadRequest, "run hamgr check GUEST --mode MODE", "--mode needs a guest")
			default:
				results, err = a.checkHost(cmd.Context())
			}
			if err != nil {
				return err
			}
			err = a.Print(results, func(w io.Writer) {
				if a.Wide {
					showChecks(w, results)
				} else {
					showChecksByUrgency(w, results, all)
				}
			})
			if err != nil {
				return err
			}
			bad := slices.DeleteFunc(slices.Clone(results), func(r apiv1.CheckResult) bool { return r.OK })
			if len(bad) > 0 {
				return apiv1.Failure(apiv1.CodeFailed, bad[0].Advice, "%d of %d checks failed, starting with %s: %s",
					len(bad), len(results), bad[0].Name, bad[0].Detail)
			}
			return nil
		},
	}
	c.Flags().BoolVarP(&all, "all", "a", false, "list each note on how protection changes the guest")
	c.Flags().BoolVar(&options.Measure, "measure", true,
		"measure an unprotected guest and its link, and predict the overhead")
	c.Flags().BoolVar(&options.CopyShared, "copy-shared", false, "check as for hamgr protect --copy-shared")
	c.Flags().BoolVar(&options.Overlay, "overlay", false, "check as for hamgr protect --overlay")
	c.Flags().StringVar(&options.Accept, "accept", "", "check as for hamgr protect --accept, with codes separated by commas")
	c.Flags().StringVar((*string)(&options.Mode), "mode", "", "check for this protection mode: buffer, restart or "+
		"checkpoint; the overhead is predicted only for buffer (default: the guest's mode, or buffer)")
	command.CompleteFlag(c, "mode", "buffer", "checkpoint", "restart")
	return c
}

// checkHost asks the daemon to check its host. A host that is in no cluster has no daemon, so it is checked directly.
func (a *app) checkHost(ctx context.Context) ([]apiv1.CheckResult, error) {
	results, err := client.Get[[]apiv1.CheckResult](ctx, a.Client(), "/v1/check")
	if a.Preflight == nil || !a.BeforeCluster(err) {
		return results, err
	}
	results, err = a.Preflight(ctx)
	return append(results, apiv1.CheckResult{
		Name: "cluster", OK: true, Detail: "this host is not in a cluster yet", Advice: command.CreateClusterAdvice,
	}), err
}

func showChecks(w io.Writer, results []apiv1.CheckResult) {
	var rows [][]string
	for _, r := range results {
		rows = append(rows, []string{r.Name, checkVerdict(r), r.Detail, r.Advice})
	}
	command.Table(w, "CHECK\tRESULT\tDETAIL\tDO", rows)
}

// byUrgency lists the results of checkVerdict in the order in which a terminal shows them.
var byUrgency = []string{"FAILED", "warning", "unknown", "ok", "note"}

// showChecksByUrgency prints each result with its advice below it. Unless all is set, it only counts the notes on how
// protection changes a guest, because they need no action and are nearly the same for every guest.
func showChecksByUrgency(w io.Writer, results []apiv1.CheckResult, all bool) {
	urgency := func(r apiv1.CheckResult) int { return slices.Index(byUrgency, checkVerdict(r)) }
	urgentFirst := func(a, b apiv1.CheckResult) int { return urgency(a) - urgency(b) }
	var rows [][]string
	hidden := 0
	for _, r := range slices.SortedStableFunc(slices.Values(results), urgentFirst) {
		if !all && checkVerdict(r) == "note" && strings.HasPrefix(r.Name, "differs: ") {
			hidden++
			continue
		}
		rows = append(rows, []string{r.Name, checkVerdict(r), r.Detail})
		if r.Advice != "" {
			rows = append(rows, []string{" ", " ", "Advice: " + r.Advice}) // An empty cell would become a dash.
		}
	}
	command.Table(w, "CHECK\tRESULT\tDETAIL", rows)
	if hidden > 0 {
		fmt.Fprintf(w, "Add --all to see %s on how protection changes a guest.\n", command.Plural(hidden, "note"))
	}
}

// checkVerdict returns the text for the RESULT column.
func checkVerdict(r apiv1.CheckResult) string {
	switch {
	case !r.OK:
		return "FAILED"
	case r.Unknown:
		return "unknown"
	case r.Note:
		return "note"
	case r.Advice != "":
		return "warning"
	}
	return "ok"
}
