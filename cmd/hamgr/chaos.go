package main

import (
	"context"
	cryptorand "crypto/rand"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/signal"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/hamgr/hamgr/cmd/internal/command"
	"github.com/hamgr/hamgr/cmd/internal/command/status"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/chaos"
)

func (a *app) chaos() *cobra.Command {
	var o chaos.Options
	var probes []string
	var yes bool
	var reportPath string
	c := &cobra.Command{
		Use: "chaos <guest>...", Short: "Test failover by injecting host failures",
		Args: cobra.MinimumNArgs(1),
		Long: `Inject failures into the hosts of the named guests, one at a time, while a client records lost requests
and connections. Run it as root on a host that can reach the guests' network.

Failures of a whole host are skipped if it has any other guest or replica. Each failure waits for a healthy cluster, and
is reverted even if you interrupt the command.`,
		Example: `  hamgr chaos web1
  hamgr chaos web1 db1 --yes --probe web1=http://10.0.0.5/ \
    --probe db1=tcp://10.0.0.6:5432`,
		ValidArgsFunction: a.CompleteProtected,
		RunE: func(cmd *cobra.Command, args []string) error {
			if url := cmd.Flag("url").Value.String(); url != "" {
				return apiv1.Failure(apiv1.CodeBadRequest,
					"run it on a host of the cluster, without --url and $HAMGR_URL",
					"chaos testing cannot be run through the remote host %s", url)
			}
			s, err := a.Client().Status(cmd.Context())
			if err != nil {
				return err
			}
			o.Guests, o.Here = slices.Compact(slices.Sorted(slices.Values(args))), s.Node
			if o.Probes, err = selectProbes(s, o.Guests, probes); err != nil {
				return err
			}
			if o.Seed == 0 {
				o.Seed = uint64(rand.Uint32())
			}
			cluster := chaos.API{Client: a.Client()}
			if yes {
				cluster.Campaign = cryptorand.Text() // a random ID for this run
			}
			campaign := chaos.Campaign{
				Options: o, Cluster: cluster, Say: func(text string) { fmt.Fprintln(a.ErrOut, text) },
			}
			if !yes {
				plan, err := campaign.DryRun(cmd.Context())
				if err != nil {
					return err
				}
				return a.Print(plan, func(w io.Writer) {
					plan.Write(w, o)
					fmt.Fprint(w, "\nThis was a dry run. To run the test, add --yes")
					if checkProbes(o) != nil {
						fmt.Fprint(w, " and --probe with the address of the guest's service")
					}
					fmt.Fprintln(w, ".")
				})
			}
			if err := checkProbes(o); err != nil {
				return err
			}
			var reportFile *os.File
			if reportPath != "" { // A bad path is reported before any injection, and an old report stays until the end.
				if reportFile, err = os.OpenFile(reportPath, os.O_WRONLY|os.O_CREATE, 0o666); err != nil {
					return apiv1.Failure(apiv1.CodeBadRequest, "", "cannot write the report: %v", err)
				}
				defer reportFile.Close()
			}
			// After the first interrupt, the campaign cleans up. A second interrupt terminates the command immediately.
			context.AfterFunc(cmd.Context(), func() { signal.Reset(os.Interrupt) })
			report, err := campaign.Run(cmd.Context())
			if err != nil {
				return err
			}
			if reportFile != nil {
				_ = reportFile.Truncate(0) // A pipe cannot be truncated.
				err = report.Page(reportFile, status.TimelineSVG)
			}
			if err := errors.Join(a.Print(report, report.Write), err); err != nil {
				return err
			}
			if !report.OK() {
				return apiv1.Failure(apiv1.CodeFailed, "run hamgr trace and hamgr events for details",
					"the test failed: clients saw losses, or the cluster did not recover")
			}
			return nil
		},
	}
	f := c.Flags()
	f.BoolVarP(&yes, "yes", "y", false, "inject the failures")
	f.Bool("dry-run", false, "show the plan without injecting failures (the default without --yes)")
	c.MarkFlagsMutuallyExclusive("yes", "dry-run")
	f.DurationVar(&o.For, "for", 10*time.Minute, "how long to keep injecting failures")
	f.DurationVar(&o.Patience, "timeout", 10*time.Minute, "how long to wait for recovery after each failure")
	f.StringArrayVar(&probes, "probe", nil, "service to test, such as http://10.0.0.5/ or tcp://10.0.0.5:5432; "+
		"with several guests, use web1=URL; avoid SSH, which blocks such clients (default: the guest's health probe)")
	f.StringVar(&reportPath, "report", "", "also write an HTML report to this file")
	f.StringVar(&o.Power, "power", "",
		"include power failures: reset hosts immediately, or run a command such as --power='my-pdu cycle {}'")
	f.Lookup("power").NoOptDefVal = chaos.Sysrq
	f.StringSliceVar(&o.Only, "only", nil, "comma-separated failures to inject: "+strings.Join(chaos.Names(), ", "))
	command.CompleteFlag(c, "only", chaos.Names()...)
	f.Uint64Var(&o.Seed, "seed", 0, "random seed, to repeat a sequence of failures (default: random)")
	return c
}
