package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os/exec"
	"slices"
	"strings"
	"time"

	"github.com/hamgr/hamgr/cmd/internal/command"
	"github.com/hamgr/hamgr/hamgr/agent"
	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/agent/protocol"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/config"
	"github.com/hamgr/hamgr/hamgr/domain"
	"github.com/hamgr/hamgr/hamgr/serve"
	"github.com/hamgr/hamgr/internal/shell"
	"github.com/hamgr/hamgr/internal/wait"
)

const (
	// unableLimit bounds what is done for guests before hamgr ends. systemd starts it again then.
	unableLimit = 20 * time.Second
	unablePause = time.Second
	// stillLimit is for a second question to a hamgr that has not answered, or had no leader.
	stillLimit = 2 * time.Second
)

// unable is called when hamgr cannot run on this host, and returns why, with what becomes of its guests.
func unable(ctx context.Context, cfg config.Config, why error) error {
	if why == nil || errors.Is(why, serve.ErrClone) || ctx.Err() != nil || len(waitingFor(cfg)) == 0 {
		return why
	}
	ctx, cancel := context.WithTimeout(ctx, unableLimit)
	defer cancel()
	defer func() { _ = wait.For(ctx, unablePause) }()
	log := serve.Log(cfg)
	host, err := domain.Open(ctx, cfg.LibvirtURI)
	if err != nil {
		log.Warn("could not determine the state of this host's guests", "err", err)
		return why
	}
	defer host.Close()
	waiting := agent.ReleaseSure(ctx, host, cfg.DataDir, log)
	if len(waiting) == 0 {
		return why
	}
	return apiv1.Failure(apiv1.CodeFailed, "fix this problem. Until then, "+agent.ReleaseAdvice(waiting), "%v", why)
}

// waitingFor are the guests of this host that may wait for its hamgr.
func waitingFor(cfg config.Config) []string {
	changes, _ := node.ReadChanges(cfg.DataDir)
	return slices.Sorted(maps.Keys(changes))
}

// sayWhoWaits is for a host whose hamgr does not answer, or reaches no cluster.
func (a *app) sayWhoWaits() {
	ctx, cancel := context.WithTimeout(context.Background(), stillLimit)
	defer cancel()
	if s, err := a.Client().Status(ctx); err == nil && s.Leader != "" { // it was so for a moment
		return
	}
	cfg, _ := config.Load(config.DefaultPath, "")
	if names := waitingFor(cfg); len(names) > 0 {
		fmt.Fprintln(a.ErrOut, "  journalctl -u hamgr shows the cause. Until it is fixed, "+agent.ReleaseAdvice(names))
	}
}

// takeBack is for a host without a cluster. answers says that a hamgr runs here nevertheless.
func (r *releaser) takeBack(ctx context.Context, answers bool) error {
	changes, err := node.ReadChanges(r.cfg.DataDir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		fmt.Fprintln(r.app.ErrOut, "warning:", err)
	}
	held, err := agent.Held(ctx, r.host)
	if err != nil {
		return err
	}
	names := r.names
	if len(names) == 0 {
		names = slices.Compact(slices.Sorted(slices.Values(slices.AppendSeq(slices.Clone(held), maps.Keys(changes)))))
	}
	var errs []error
	names = slices.DeleteFunc(slices.Clone(names), func(name string) bool {
		err := r.mayRunHere(ctx, name, changes, slices.Contains(held, name))
		errs = append(errs, err)
		return err != nil
	})
	if len(names) > 0 {
		errs = append(errs, r.withoutService(ctx, answers, func() error { return r.free(ctx, names, changes) }))
	}
	return errors.Join(errs...)
}

// mayRunHere refuses a guest that may run on another host, unless somebody knows that it does not. That person has to name it.
func (r *releaser) mayRunHere(ctx context.Context, name string, changes map[string]protocol.Change, held bool) error {
	info, err := r.host.Inspect(ctx, name)
	if err != nil {
		return err
	}
	c, known := changes[name]
	advice := fmt.Sprintf("check that no other host is running it, then run: hamgr release --yes %s", shell.Arg(name))
	why := "%s may be running on another host, which had a replica of it. Two copies would corrupt its data."
	switch {
	case known && !c.Copied, !known && !held && info.Lives():
		return nil
	case !known:
		why = "%s may be running on another host, or have newer disks there. Two copies would corrupt its data."
	}
	if len(r.names) == 0 {
		return apiv1.Failure(apiv1.CodeRefused, advice, why, name)
	}
	return command.ConfirmOrYes(r.cmd, advice, why, name)
}

// free releases guests of which somebody knows that they run nowhere else.
func (r *releaser) free(ctx context.Context, names []string, changes map[string]protocol.Change) error {
	if err := domain.CleanStale(ctx, r.host); err != nil {
		return err
	}
	var errs []error
	for _, name := range names {
		c, known := changes[name]
		if !known || c.Copied { // otherwise no other host has a copy that could replace this one
			r.record(ctx, name)
		}
		err := agent.Release(ctx, r.host, name, c, len(r.names) > 0)
		if err == nil {
			err = node.ForgetChange(r.cfg.DataDir, name)
		}
		if err == nil {
			r.done = append(r.done, releasedGuest{name, c.Autostart})
		}
		errs = append(errs, err)
	}
	if slices.ContainsFunc(r.done, func(g releasedGuest) bool { return changes[g.Guest].Copied }) {
		fmt.Fprintln(r.app.ErrOut, "note: when you repair the cluster, reconnect this host first. Otherwise the other hosts "+
			"may start an outdated replica, unless they can hear this host on a second network (second_addr).")
	}
	return errors.Join(errs...)
}

// record notes that the guest starts a new timeline on this host. The guest is released even if that fails, because a
// full or broken data directory may be the reason why hamgr cannot run.
func (r *releaser) record(ctx context.Context, name string) {
	info, err := r.host.Inspect(ctx, name)
	if err == nil {
		err = node.RecordRelease(r.cfg.DataDir, info.UUID)
	}
	if err != nil {
		fmt.Fprintf(r.app.ErrOut, "warning: %v\nThe cluster will not learn of this release, and may replace %s with an "+
			"older replica. Back up the guest before this host rejoins.\n", err, name)
	}
}

// withoutService calls f while hamgr is stopped, which would take the guests back. While it does not reach the cluster, a hamgr that is started
// again leaves them alone. The replicas on this host end with hamgr, and one of them may be all that is left of its guest.
func (r *releaser) withoutService(ctx context.Context, answers bool, f func() error) error {
	state, _ := exec.CommandContext(ctx, "systemctl", "is-active", "hamgr").Output()
	if is := strings.TrimSpace(string(state)); is != "active" && is != "activating" {
		if answers {
			return apiv1.Failure(apiv1.CodeConflict, "stop it, and try again", "hamgr is running here outside systemd")
		}
		return f()
	}
	if replicas, err := r.host.Standbys(ctx); err != nil {
		return err
	} else if len(replicas) > 0 {
		return apiv1.Failure(apiv1.CodeConflict, "if their hosts are down, run hamgr cluster recover to resume them here, and try again; if they are running, stop hamgr here and try again",
			"this host has the replicas of %s, which would be lost", strings.Join(replicas, ", "))
	}
	if text, err := exec.CommandContext(ctx, "systemctl", "stop", "hamgr").CombinedOutput(); err != nil {
		return apiv1.Failure(apiv1.CodeFailed, "stop it, and try again", "could not stop hamgr on this host: %s", text)
	}
	err := f()
	if text, startErr := exec.CommandContext(ctx, "systemctl", "start", "--no-block", "hamgr").CombinedOutput(); startErr != nil {
		err = errors.Join(err, apiv1.Failure(apiv1.CodeFailed, "systemctl start hamgr", "hamgr was stopped, and failed to start again: %s", text))
	}
	return err
}
