package guest

import (
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/hamgr/hamgr/cmd/internal/command"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
)

// waitOptions says whether a command waits until a guest is protected, and for how long.
type waitOptions struct {
	wait    bool
	timeout time.Duration
}

func (a *app) protect() *cobra.Command {
	var q apiv1.ProtectRequest
	var probe probeFlags
	var o waitOptions
	var epoch, afterLimit time.Duration
	var mode, input, loss string
	var lists []*listFlag
	c := &cobra.Command{
		Use: "protect <guest> ...", Args: cobra.MinimumNArgs(1),
		Short: "Protect guests against host failure",
		Long: `Replicate a guest to a backup host, so that it keeps running if its host fails. Use the guest's libvirt
name.

The guest stays protected until you run hamgr unprotect or virsh undefine. If it is shut off, replication begins when it
starts.

Run the command again to change the options of a protected guest. Only --backup, --input, --overlay and --copy-shared
cannot be changed. Options that you omit keep their values, and the replica is kept unless you change to or from restart
mode. Without a change, the command succeeds if the guest has a replica, and waits for one that is being built.

If protection has a risk for the guest, such as a clock that nothing corrects, hamgr asks for your consent. Without a
terminal, it refuses the guest unless --accept names the risk. If the guest has just started, it first waits for the
guest agent, until three minutes after that start.

With several guests, the names are checked first, and nothing is changed if one of them does not exist. Separate the
values of --unbuffered, --after and --accept with commas, because a word after a space is the name of another guest.
With -o json, one guest gives an object, and several give a list.`,
		Example: `  hamgr protect web1
  hamgr protect web1 db1 mail
  hamgr protect web1 --backup h2 --epoch 10ms
  hamgr protect web2 --anti-affinity web
  hamgr protect web1 --after db1 --prefer h1
  hamgr protect pbx --unbuffered udp:10000-20000
  hamgr protect router --unbuffered bfd,vrrp
  hamgr protect web1 --probe http://10.0.0.5/ready
  hamgr protect web1 --probe agent --on-failure restart
  hamgr protect appliance --accept clock
  hamgr protect web1 --wait=false
  hamgr protect web1 --probe ''     # remove the health probe`,
		ValidArgsFunction: a.CompleteUnprotected,
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			q.Mode, q.OnLoss = core.Mode(mode), core.LossPolicy(loss)
			q.Explicit = apiv1.OptionKeys(givenOptions(cmd, q))
			// The API would treat 0 as the default, and would round fractions of a millisecond.
			if cmd.Flags().Changed("epoch") && (epoch < time.Millisecond || epoch%time.Millisecond != 0) {
				return apiv1.Failure(apiv1.CodeBadRequest, "a typical value is 25ms",
					"invalid --epoch %s: must be a whole number of milliseconds, at least 1ms", epoch)
			}
			q.EpochMS = int(epoch.Milliseconds())
			if cmd.Flags().Changed("after-timeout") {
				q.AfterTimeoutMS = max(1, int(afterLimit.Milliseconds())) // not 0, so that the API rejects it
			}
			if q.Probe, err = probe.request(cmd); err != nil {
				return err
			}
			if input != "on" && input != "off" {
				return apiv1.Failure(apiv1.CodeBadRequest, "", "invalid --input %s: must be on or off", input)
			}
			if cmd.Flags().Changed("input") {
				q.Input = new(input == "on")
			}
			if cmd.Flags().Changed("max-pause") && q.MaxPause == 0 {
				return apiv1.Failure(apiv1.CodeBadRequest, "a typical value is 10",
					"invalid --max-pause 0: must be a percentage greater than 0")
			}
			if len(args) > 1 && q.Probe != nil && q.Probe.URL != core.AgentProbe {
				return apiv1.Failure(apiv1.CodeBadRequest, "protect the guests one at a time, or use --probe agent",
					"--probe %s cannot be used for several guests", q.Probe.URL)
			}
			if len(args) > 1 {
				if err := a.checkGuests(cmd, args, q.After, lists...); err != nil {
					return err
				}
			}
			return a.ForEachGuest(cmd, args, func(shared *command.App, guest string) error {
				a := &app{shared}
				q.Domain = guest
				return a.protectOne(cmd, q, o)
			})
		},
	}
	f := c.Flags()
	f.StringVar(&q.Backup, "backup", "", "always keep the replica on this host (default: any suitable host)")
	f.DurationVar(&epoch, "epoch", 0, "take checkpoints at this fixed interval instead of when the guest sends "+
		"packets; adds about half the interval to latency")
	f.IntVar(&q.MaxPause, "max-pause", 0, "percentage of time that a busy guest may be paused for checkpoints; "+
		"a checkpoint still starts within 100ms of outgoing packets (default 50)")
	f.StringVar(&mode, "mode", string(core.Buffer), "protection mode: buffer (no data loss), checkpoint (lower "+
		"latency, but a failover can roll back recent work) or restart (disks only, reboots after a failure)")
	f.StringSliceVar(&q.Unbuffered, "unbuffered", nil, "real-time traffic to send without waiting for a checkpoint: "+
		"udp:PORT or udp:FIRST-LAST (the guest's own ports), bfd, vrrp, or '' for none; a failover can repeat it, "+
		"which is unsafe for encrypted protocols")
	f.StringVar(&input, "input", "on",
		"copy incoming packets to the backup host for replay after a failover: on or off")
	f.StringVar(&loss, "on-loss", string(core.OnLossStop), "what to do if all copies of the guest's memory are lost: "+
		"stop (leave it off) or restart (boot it; a guest with writable disks boots only on its last host)")
	f.BoolVar(&q.CopyShared, "copy-shared", false, "replicate disks on shared storage in full, while the guest "+
		"keeps writing to them; this is the default, but also gives consent for Ceph RBD and iSCSI disks")
	f.BoolVar(&q.Overlay, "overlay", false, "write to a local overlay instead of an image on shared storage, and "+
		"replicate only the overlay; the image and its backups are outdated while the guest is protected")
	f.StringVar(&q.AntiAffinity, "anti-affinity", "",
		"run the guests of this group on different hosts where possible; hamgr status warns if they share one")
	f.StringSliceVar(&q.After, "after", nil,
		"protected guests that must be running and pass their probes before hamgr boots this one")
	f.DurationVar(&afterLimit, "after-timeout", core.DefaultAfterLimit,
		"how long to wait for the --after guests before booting anyway")
	f.StringVar(&q.Prefer, "prefer", "",
		"preferred host, used by hamgr balance (default: the host where the guest was protected or last moved)")
	_ = c.RegisterFlagCompletionFunc("prefer", a.CompleteNodes)
	_ = c.RegisterFlagCompletionFunc("after", a.CompleteProtected)
	f.StringSliceVar(&q.Accept, "accept", nil, "risks to accept for this guest: "+strings.Join(core.Risks, ", ")+
		"; replaces the earlier list of a protected guest")
	command.CompleteFlag(c, "accept", core.Risks...)
	lists = []*listFlag{
		trackList(c, "unbuffered", "udp:10000-20000,bfd"), trackList(c, "after", "db1,db2"),
		trackList(c, "accept", "clock,local-network"),
	}
	probe.add(c)
	f.BoolVar(&q.LoseNewer, "lose-newer-writes", false,
		"protect the guest even if it is running from outdated disks; the newer disks are kept on their host")
	f.BoolVar(&o.wait, "wait", true, "wait until the guest is protected")
	f.DurationVar(&o.timeout, "timeout", command.SyncTimeout,
		"how long to wait; the default is extended during a sync, which a timeout does not cancel")
	_ = c.RegisterFlagCompletionFunc("backup", a.CompleteNodes)
	_ = c.RegisterFlagCompletionFunc("anti-affinity", a.CompleteGroups)
	command.CompleteFlag(c, "mode", modes...)
	command.CompleteFlag(c, "on-loss", string(core.OnLossStop), string(core.OnLossRestart))
	command.CompleteFlag(c, "unbuffered", "udp:10000-20000", "bfd", "vrrp")
	command.CompleteFlag(c, "input", "on", "off")
	command.GroupFlags(c, "Replication", "mode", "unbuffered", "max-pause", "epoch", "input", "overlay", "copy-shared", "accept")
	command.GroupFlags(c, "Placement", "backup", "prefer", "anti-affinity")
	command.GroupFlags(c, "Booting", "on-loss", "after", "after-timeout")
	command.GroupFlags(c, "Health probe",
		"probe", "probe-interval", "probe-timeout", "probe-failures", "on-failure", "restart-after", "max-restarts")
	return command.WithYesFlag(c)
}
