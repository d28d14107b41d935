package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/hamgr/hamgr/cmd/internal/command"
	"github.com/hamgr/hamgr/cmd/internal/member"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/config"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/wait"
)

// To release a guest is to undo hamgr's changes to it, so that it works without hamgr. hamgr disables a protected
// guest's autostart and filters its network traffic. A guest whose traffic is blocked by these filters is called held.

const (
	// leaderTimeout is how long the command waits for a leader before it proceeds without the cluster.
	leaderTimeout = 10 * time.Second
	// releaseTimeout limits the whole command.
	releaseTimeout = 2 * time.Minute
)

func (a *app) release() *cobra.Command {
	var l member.Local
	var all, leave, removed bool
	c := &cobra.Command{
		Use:   "release [guest...]",
		Short: "Release this host's guests from hamgr, even if the daemon or the cluster is down",
		Long: `Undo hamgr's changes to guests on this host. Their network access and autostart setting are restored.
If the cluster has no leader, protection resumes when this host reaches the cluster again. Otherwise it ends.

If the cluster has a leader, it ensures that the guest runs only on this host. Without a leader, a guest that had a
replica may already be running on another host. Two copies would use the same address and corrupt the guest's data.
Check that it is not running anywhere else, then pass --yes to release it, and to start it if it is off. This needs
only libvirt: no cluster, configuration or network address.`,
		Example: `  hamgr release web1
  hamgr release web1 --yes
  hamgr release --all`,
		ValidArgsFunction: a.CompleteProtected,
		RunE: func(cmd *cobra.Command, names []string) error {
			if all == (len(names) > 0) { // both or neither
				return apiv1.Failure(apiv1.CodeBadRequest, "for example: hamgr release web1, or hamgr release --all",
					"specify the guests, or pass --all")
			}
			if !a.Local() {
				return apiv1.Failure(apiv1.CodeBadRequest, "run it on the guest's host, without --url",
					"this command works only on the local host")
			}
			ctx, cancel := context.WithTimeout(cmd.Context(), releaseTimeout)
			defer cancel()
			r := &releaser{app: a, cmd: cmd, names: names, uninstalls: leave || removed}
			r.cfg, _ = l.Configuration() // a broken configuration may be the problem, so fall back to the defaults
			var err error
			if r.host, err = virt.Open(ctx, r.cfg.LibvirtURI); err != nil {
				return err
			}
			defer r.host.Close()
			r.host.Images = virt.Images{Own: r.cfg.DiskDir, Shared: r.cfg.SharedStorage}
			return r.run(ctx, leave)
		},
	}

	f := c.Flags()
	f.StringVar(&l.Path, "config", config.DefaultPath, "configuration file")
	f.StringVar(&l.DataDir, "data", "", "data directory of hamgr on this host (default /var/lib/hamgr)")
	f.BoolVarP(&all, "all", "a", false, "release all protected guests on this host that cannot be running elsewhere")
	f.BoolVar(&leave, "leave", false, "also give up this host's vote (used when the package is removed)")
	f.BoolVar(&removed, "removed", false, "the daemon has been stopped for good (used when the package is removed)")
	_, _ = f.MarkHidden("leave"), f.MarkHidden("removed")
	return command.WithYesFlag(c)
}

// run releases the guests, and prints the result. When the package is removed, its script calls the command with
// --leave, stops the daemon, and calls it again with --removed.
func (r *releaser) run(ctx context.Context, leave bool) (err error) {
	if r.uninstalls { // The other hosts may have been removed first, so the lack of a quorum is no fault.
		r.app.OnStale = nil
	}
	switch s, daemonRunning := r.app.awaitLeader(ctx); {
	case s.Leader != "":
		err = r.unprotect(ctx, s)
		if leave {
			r.warnAboutCopies(s)
			r.leave(ctx, s)
		}
	case !leave: // Otherwise the second call releases the guests.
		err = r.releaseOffline(ctx, daemonRunning)
	}
	if r.uninstalls && len(r.released) == 0 { // The other call may release some.
		return err
	}
	return errors.Join(r.app.Print(r.released, r.print), err)
}

// awaitLeader returns the cluster's status once there is a leader, or the last status after leaderTimeout. It returns
// immediately if the local daemon is not running.
func (a *app) awaitLeader(ctx context.Context) (s apiv1.Status, daemonRunning bool) {
	ctx, cancel := context.WithTimeout(ctx, leaderTimeout)
	defer cancel()
	_ = wait.Until(ctx, 200*time.Millisecond, func() bool {
		if now, err := a.Client().Status(ctx); err == nil {
			s, daemonRunning = now, true
		}
		return s.Leader != "" || !daemonRunning
	})
	return s, daemonRunning
}

// releaser carries out one hamgr release.
type releaser struct {
	app      *app
	cmd      *cobra.Command
	cfg      config.Config
	host     *virt.Host
	names    []string // the guests to release; empty with --all
	released []releasedGuest

	uninstalls bool // the package is being removed
}

type releasedGuest struct {
	Guest     string `json:"guest"`
	Autostart bool   `json:"autostart"`
}

func (r *releaser) print(w io.Writer) {
	for _, g := range r.released {
		fmt.Fprintf(w, "%s no longer needs hamgr", g.Guest)
		if g.Autostart {
			fmt.Fprint(w, ", and its autostart is enabled again")
		}
		fmt.Fprintln(w)
	}
	if len(r.released) == 0 {
		fmt.Fprintln(w, "no guest was released")
	}
}
