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
	"github.com/hamgr/hamgr/hamgr/api"
	"github.com/hamgr/hamgr/hamgr/chaos"
	"github.com/hamgr/hamgr/hamgr/client"
)

func (a *app) chaos() *cobra.Command {
	var o chaos.Options
	var probes []string
	var yes bool
	var file string
	c := &cobra.Command{
		Use: "chaos <guest>...", GroupID: "Cluster", Short: "Test failover: make hosts fail, and count what clients lose", Args: cobra.MinimumNArgs(1),
		Long: `Let the hosts of protected guests fail on purpose, one after another, while a client asks the guests' services all the time
and counts what it loses. Without --yes nothing is done: the command says what it would do, and what it leaves out.

Only the guests that are named may feel it. What a whole host feels is done only where nothing of another guest is, protected or not.
The next failure waits until all is well. Each host undoes by itself what was done to it, also when this command ends in the middle.
Run it as root on a host that has a way into the guests' network.`,
		Example: "  hamgr chaos web1\n  hamgr chaos web1 --yes --for 10m\n  hamgr chaos web1 db1 --yes --probe web1=http://10.0.0.5/ --probe db1=tcp://10.0.0.6:5432", ValidArgsFunction: a.CompleteDomains,
		RunE: func(cmd *cobra.Command, args []string) error {
			if url := cmd.Flag("url").Value.String(); url != "" {
				return api.Failure(api.CodeBadRequest, "run it on a host of the cluster, without --url and $HAMGR_URL", "%s is another host: this one might fail under the command", url)
			}
			s, err := a.Client().Status(cmd.Context())
			if err != nil {
				return err
			}
			o.Guests, o.Here = slices.Compact(slices.Sorted(slices.Values(args))), s.Node
			if o.Probes, err = probesOf(s, o.Guests, probes); err != nil {
				return err
			}
			if o.Seed == 0 {
				o.Seed = uint64(rand.Uint32())
			}
			cluster := chaos.API{Client: a.Client()}
			if yes {
				cluster.Campaign = cryptorand.Text()
			}
			campaign := chaos.Campaign{Options: o, Cluster: cluster, Say: func(text string) { fmt.Fprintln(a.ErrOut, text) }}
			if !yes {
				plan, err := campaign.DryRun(cmd.Context())
				if err != nil {
					return err
				}
				return a.Print(plan, func(w io.Writer) {
					plan.Write(w, o)
					fmt.Fprint(w, "\nNothing was done. --yes does it")
					if findable(o) != nil {
						fmt.Fprint(w, ", with --probe and the address of the guest's service")
					}
					fmt.Fprintln(w, ".")
				})
			}
			if err := findable(o); err != nil {
				return err
			}
			var page *os.File
			if file != "" { // a place where nothing can be written is told before anything fails
				if page, err = os.Create(file); err != nil {
					return api.Failure(api.CodeBadRequest, "give another --report", "%v", err)
				}
				defer page.Close()
			}
			context.AfterFunc(cmd.Context(), func() { signal.Reset(os.Interrupt) }) // the second one ends it at once
			report, err := campaign.Run(cmd.Context())
			if err != nil {
				return err
			}
			if page != nil {
				err = report.Page(page, command.Picture)
			}
			if err := errors.Join(a.Print(report, report.Write), err); err != nil {
				return err
			}
			if !report.OK() {
				return api.Failure(api.CodeFailed, "hamgr trace and hamgr events say more", "clients have lost something, or not all is well")
			}
			return nil
		},
	}
	f := c.Flags()
	f.BoolVar(&yes, "yes", false, "do it")
	f.DurationVar(&o.For, "for", 10*time.Minute, "after that no other failure begins")
	f.DurationVar(&o.Patience, "timeout", 10*time.Minute, "how long to wait after a failure until all is well again")
	command.Older(c, "patience", "timeout")
	f.StringArrayVar(&probes, "probe", nil, "where a client finds the guest: http://10.0.0.5/ or tcp://10.0.0.5:5432, and not SSH, which shuts such clients out; with several guests web1=http://10.0.0.5/\n(default: the probe of its protection)")
	f.StringVar(&file, "report", "", "also write the report as a page to this file, such as chaos.html")
	f.StringVar(&o.Power, "power", "", "hosts lose their power, too: they boot at once by themselves, or by a command, as --power='my-pdu cycle {}'")
	f.Lookup("power").NoOptDefVal = chaos.Sysrq
	f.StringSliceVar(&o.Only, "only", nil, "only these failures, with commas: "+strings.Join(chaos.Names(), ", "))
	_ = c.RegisterFlagCompletionFunc("only", cobra.FixedCompletions(chaos.Names(), cobra.ShellCompDirectiveNoFileComp))
	f.Uint64Var(&o.Seed, "seed", 0, "for the same order again (default: another each time)")
	return c
}

// probesOf says where each guest is asked.
func probesOf(s client.Status, guests, given []string) (map[string]string, error) {
	probes := map[string]string{}
	for _, name := range guests {
		p, err := s.Guest(name)
		if err != nil {
			return nil, err
		}
		probes[name] = p.Probe.URL
	}
	for _, text := range given {
		name, url, ok := strings.Cut(text, "=")
		if _, known := probes[name]; !ok || !known {
			name, url = guests[0], text
			if len(guests) > 1 {
				return nil, api.Failure(api.CodeBadRequest, "--probe "+guests[0]+"=http://10.0.0.5/", "--probe %s does not say which guest it is for", text)
			}
		}
		probes[name] = url
	}
	return probes, nil
}

// findable is an error if it is not known where clients find each guest.
func findable(o chaos.Options) error {
	for _, name := range o.Guests {
		if o.Probes[name] == "" {
			return api.Failure(api.CodeBadRequest, "give --probe http://10.0.0.5/ or tcp://10.0.0.5:5432, the address of its service", "it is not known where clients find %s", name)
		}
	}
	return nil
}
