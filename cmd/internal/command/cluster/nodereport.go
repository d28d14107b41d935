package cluster

import (
	"cmp"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/hamgr/hamgr/hamgr/apiv1"
)

func (a *app) reportNode() *cobra.Command {
	e := apiv1.HostEvent{}
	var failing, recovered bool
	c := &cobra.Command{
		Use: "report <host>", Short: "Report that a host is failing or has recovered", Args: cobra.ExactArgs(1),
		Long: `Report that a host is failing or has recovered, from a monitor that detects a fault before the heartbeats
stop. The host_events setting selects the action, by default an alarm and an event. The monitor role may run only this
command.`,
		Example: `  hamgr node report h2 --failing --cause "fan 3 has stopped"
  hamgr node report h2 --recovered`,
		ValidArgsFunction: a.CompleteNodes,
		PreRunE: func(*cobra.Command, []string) error {
			if failing == recovered {
				return apiv1.Failure(apiv1.CodeBadRequest, "give --failing or --recovered",
					"the state of the host is missing")
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			e.Time, e.Details.Hostname = time.Now().UTC().Format(time.RFC3339Nano), args[0]
			e.Details.ID = cmp.Or(e.Details.ID, e.Details.Cause)
			if recovered {
				e.Details.Status = "up"
			}

			results, err := a.postEvents(cmd.Context(), []apiv1.HostEvent{e})
			if err != nil {
				return err
			}
			for _, r := range results {
				if r.Done == apiv1.EventStranger { // the host is not in the cluster
					return apiv1.Failure(apiv1.CodeNotFound, "", "%s", r.Why)
				}
			}

			return a.Print(results, func(w io.Writer) {
				for _, r := range results {
					fmt.Fprintln(w, describeEventResult(r))
				}
			})
		},
	}

	f := c.Flags()
	f.StringVar(&e.Type, "type", "compute.host.down", "the type of the event, as in host_events")
	f.StringVar(&e.Details.Cause, "cause", "", "the reason, for operators")
	f.StringVar(&e.Details.Monitor, "monitor", "", "name of the monitor")
	f.StringVar(&e.Details.ID, "id", "", "event ID; repeats within ten minutes are ignored (default: the cause)")
	f.BoolVar(&failing, "failing", false, "the host is failing")
	f.BoolVar(&recovered, "recovered", false, "the host has recovered; undrain it if the report caused a drain")
	return c
}
