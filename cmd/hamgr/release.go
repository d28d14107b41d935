package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/hamgr/hamgr/cmd/internal/command"
	"github.com/hamgr/hamgr/cmd/internal/member"
	"github.com/hamgr/hamgr/hamgr/agent"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/config"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain"
	"github.com/hamgr/hamgr/internal/shell"
	"github.com/hamgr/hamgr/internal/wait"
)

const (
	// leaderLimit is for how long the managers may take to elect a leader, before this host counts as one without a cluster.
	leaderLimit = 10 * time.Second
	// settleLimit is for how long this host's hamgr may take to let a guest go.
	settleLimit = 20 * time.Second
	// leaveLimit is for the others to take this host's vote. They may be leaving, too.
	leaveLimit = 15 * time.Second
	// releaseLimit is for all of it.
	releaseLimit = 2 * time.Minute
)

func (a *app) release() *cobra.Command {
	var l member.Local
	var all, leave bool
	c := &cobra.Command{
		Use: "release [guest...]", GroupID: "Guests", Short: "Release this host's guests from hamgr, even if the daemon or the cluster is down",
		Long: `Undo hamgr's changes to guests on this host. Their network access and autostart setting are restored.
If the cluster has no leader, protection resumes when this host reaches the cluster again. Otherwise it ends.

If the cluster has a leader, it ensures that the guest runs only on this host. Without a leader, a guest that had a
replica may already be running on another host. Two copies would use the same address and corrupt the guest's data.
Check that it is not running anywhere else, then pass --yes to release it, and to start it if it is off. This needs
only libvirt: no cluster, configuration or network address.`,
		Example: "  hamgr release web1\n  hamgr release web1 --yes\n  hamgr release --all", ValidArgsFunction: a.CompleteDomains,
		RunE: func(cmd *cobra.Command, names []string) error {
			if all == (len(names) > 0) {
				return apiv1.Failure(apiv1.CodeBadRequest, "for example: hamgr release web1, or hamgr release --all", "specify the guests, or pass --all")
			}
			if !a.Local() {
				return apiv1.Failure(apiv1.CodeBadRequest, "run it on the guest's host, without --url", "this command works only on the local host")
			}
			ctx, cancel := context.WithTimeout(cmd.Context(), releaseLimit)
			defer cancel()
			r := &releaser{app: a, cmd: cmd, names: names}
			r.cfg, _ = l.Configuration() // it may be what is broken: then the defaults count
			var err error
			if r.host, err = domain.Open(ctx, r.cfg.LibvirtURI); err != nil {
				return err
			}
			defer r.host.Close()
			switch s, answers := a.led(ctx); {
			case s.Leader != "":
				err = r.unprotect(ctx, s)
				if leave {
					r.warnAboutCopies(s)
					err = errors.Join(err, r.leave(ctx, s))
					if len(r.done) == 0 { // it is said by the second call
						return err
					}
				}
			case leave: // hamgr is stopped next, and this is called again
				return nil
			default:
				err = r.takeBack(ctx, answers)
			}
			return errors.Join(a.Print(r.done, r.print), err)
		},
	}
	f := c.Flags()
	f.StringVar(&l.Path, "config", config.DefaultPath, "configuration file")
	f.StringVar(&l.DataDir, "data", "", "data directory of hamgr on this host (default /var/lib/hamgr)")
	f.BoolVar(&all, "all", false, "release all protected guests on this host that cannot be running elsewhere")
	f.BoolVar(&leave, "leave", false, "also give up this host's vote (used when the package is removed)")
	_ = f.MarkHidden("leave")
	return command.Confirmed(c)
}

// led is what the cluster says once a manager leads it; answers says that a hamgr runs on this host.
func (a *app) led(ctx context.Context) (s apiv1.Status, answers bool) {
	ctx, cancel := context.WithTimeout(ctx, leaderLimit)
	defer cancel()
	for {
		now, err := a.Client().Status(ctx)
		if answers = answers || err == nil; err == nil {
			s = now
		}
		if s.Leader != "" || !answers || wait.For(ctx, 200*time.Millisecond) != nil {
			return s, answers
		}
	}
}

// releaser carries out one hamgr release.
type releaser struct {
	app   *app
	cmd   *cobra.Command
	cfg   config.Config
	host  *domain.Host
	names []string // empty: all
	done  []releasedGuest
}

type releasedGuest struct {
	Guest     string `json:"guest"`
	Autostart bool   `json:"autostart"`
}

func (r *releaser) print(w io.Writer) {
	for _, g := range r.done {
		fmt.Fprintf(w, "%s no longer needs hamgr", g.Guest)
		if g.Autostart {
			fmt.Fprint(w, ", and its autostart is enabled again")
		}
		fmt.Fprintln(w)
	}
	if len(r.done) == 0 {
		fmt.Fprintln(w, "no guest was released")
	}
}

// unprotect has the cluster end the protections of this host's guests.
func (r *releaser) unprotect(ctx context.Context, s apiv1.Status) error {
	names, errs := r.names, []error(nil)
	if len(names) == 0 {
		held, err := agent.Held(ctx, r.host)
		if err != nil {
			return err
		}
		for _, name := range held { // its protection may have ended a moment ago
			if _, err := s.Guest(name); err != nil {
				errs = append(errs, r.awaitFree(ctx, name))
			}
		}
		for _, p := range s.Protections {
			if p.Primary == s.Node && !p.Function && p.Phase != core.Lost {
				names = append(names, p.Domain)
			}
		}
	}
	for _, name := range names {
		p, err := s.Guest(name)
		switch {
		case err != nil:
		case p.Primary != s.Node:
			err = apiv1.Failure(apiv1.CodeConflict, "run this command on that host, or run hamgr unprotect "+shell.Arg(name), "%s runs on %s", name, p.Primary)
		case p.Phase == core.Lost:
			err = apiv1.Failure(apiv1.CodeConflict, "hamgr explain "+shell.Arg(name)+" shows how to start it", "%s is not running", name)
		default:
			err = r.app.Client().Do(ctx, http.MethodDelete, "/v1/protections/"+url.PathEscape(name), nil, nil)
		}
		if err == nil {
			err = r.awaitFree(ctx, name)
		}
		if err == nil && p.Autostart { // hamgr does so as well, a moment later
			err = r.host.SetAutostart(ctx, name, true)
		}
		if err == nil {
			r.done = append(r.done, releasedGuest{name, p.Autostart})
		}
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}

// warnAboutCopies names the guests of other hosts that may depend on a copy on this host, which is about to leave.
func (r *releaser) warnAboutCopies(s apiv1.Status) {
	for _, p := range s.Protections {
		alive := slices.ContainsFunc(s.Nodes, func(n apiv1.NodeStatus) bool { return n.Name == p.Primary && n.State == "alive" })
		if what := p.NeedsCopyOn(s.Node, alive); what != "" {
			fmt.Fprintf(r.app.ErrOut, "warning: this host holds %s. Its files stay in %s, but the cluster cannot use "+
				"them until hamgr runs here again.\n", what, r.cfg.DiskDir)
		}
	}
}

// awaitFree returns when this host's hamgr stands before the guest's network no more.
func (r *releaser) awaitFree(ctx context.Context, name string) error {
	ctx, cancel := context.WithTimeout(ctx, settleLimit)
	defer cancel()
	for {
		held, err := agent.Held(ctx, r.host)
		if err == nil && !slices.Contains(held, name) {
			return nil
		}
		if wait.For(ctx, 100*time.Millisecond) != nil {
			return apiv1.Failure(apiv1.CodeFailed, "see its log: journalctl -u hamgr", "hamgr has not restored the network of %s yet", name)
		}
	}
}

// leave gives up this host's vote, so that the others can decide without it. A cluster that chooses its managers goes on to do so: for it, this
// host is one that is about to stop, and not one that somebody has chosen to have no vote.
func (r *releaser) leave(ctx context.Context, s apiv1.Status) error {
	managers := slices.DeleteFunc(slices.Clone(s.Nodes), func(n apiv1.NodeStatus) bool { return !n.Manager })
	if len(managers) < 2 || !slices.ContainsFunc(managers, func(n apiv1.NodeStatus) bool { return n.Name == s.Node }) {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, leaveLimit)
	defer cancel()
	at := r.app.Client()
	err := at.Do(ctx, http.MethodPost, "/v1/nodes/"+url.PathEscape(s.Node)+"/drain", apiv1.DrainRequest{UntilRestart: true}, nil)
	if err == nil {
		err = at.Do(ctx, http.MethodDelete, "/v1/managers/"+url.PathEscape(s.Node), nil, nil)
	}
	if err == nil {
		fmt.Fprintf(r.app.ErrOut, "%s no longer votes in the cluster. If it does not come back, run on another host: hamgr node remove %s\n", s.Node, s.Node)
	}
	return err
}
