package agent

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"time"

	"github.com/hamgr/hamgr/bufferqdisc"
	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/wait"
)

const (
	// timelineEvery is the interval between two passes when the cluster state does not change.
	timelineEvery = time.Second
	// timelineTimeout limits one pass.
	timelineTimeout = 20 * time.Second
	// withoutClusterAfter is how long a host must lack a lease before it looks for guests that run without hamgr.
	withoutClusterAfter = 3 * time.Second
)

// timelines finds guests that run on this host outside the cluster's control, reports them, and carries out an
// operator's choice between diverged copies. See timeline.go in package core.
type timelines struct {
	node    *node.Node
	libvirt *virt.Host // node.Libvirt is set only after this host has joined

	leasedAt time.Time // when this host last had a lease, or started
	scanned  bool      // the guests that ran when this process started have been examined
	atStart  []string  // UUIDs of those that ran without hamgr then
	lastErr  string
}

// WatchTimelines runs until ctx ends. Start it before the host joins the cluster, which may take indefinitely.
func WatchTimelines(ctx context.Context, n *node.Node, libvirt *virt.Host) {
	t := &timelines{node: n, libvirt: libvirt, leasedAt: time.Now()}
	for range wait.Changes(ctx, n.Cluster.Watch, timelineEvery) {
		t.logOnce(t.pass(ctx, n.Cluster.State()))
	}
}

func (t *timelines) logOnce(err error) {
	text := ""
	if err != nil && !errors.Is(err, context.Canceled) {
		text = err.Error()
	}
	if text != "" && text != t.lastErr {
		t.node.Log.Warn("failed to track guests that ran outside the cluster's control; retrying", "err", err)
	}
	t.lastErr = text
}

func (t *timelines) pass(ctx context.Context, s core.State) error {
	ctx, cancel := context.WithTimeout(ctx, timelineTimeout)
	defer cancel()
	errs := []error{t.detect(ctx, s)}
	if s.Index == 0 {
		return errs[0]
	}

	for _, uuid := range t.node.Releases.UUIDs() {
		errs = append(errs, t.report(ctx, s, uuid))
	}
	for name, p := range s.Protections {
		if p.MustStopOn(t.node.Name) {
			errs = append(errs, t.stop(ctx, name, p))
		}
	}
	return errors.Join(append(errs, node.SaveSecondAddrs(t.node.DataDir, s))...)
}

// detect records guests that somebody has started with virsh while the cluster was out of reach. They are in the same
// situation as those that hamgr release has recorded.
func (t *timelines) detect(ctx context.Context, s core.State) error {
	if !t.scanned {
		if err := t.node.Releases.Load(); err != nil {
			return err
		}
		uuids, err := t.runningWithoutHamgr(ctx, s)
		if err != nil {
			return err
		}
		t.scanned, t.atStart = true, uuids
	}

	if s.Index > 0 {
		err := t.record(slices.DeleteFunc(t.atStart, func(uuid string) bool {
			p, _ := protectionOf(s, uuid)
			return p.Primary == t.node.Name // the agent adopts it
		}))
		t.atStart = nil
		t.node.Releases.MarkComplete()
		if err != nil {
			return err
		}
	}

	if s.Index > 0 && t.node.Leased(s) {
		t.leasedAt = time.Now()
	}
	if time.Since(t.leasedAt) < withoutClusterAfter {
		return nil
	}
	uuids, err := t.runningWithoutHamgr(ctx, s)
	return errors.Join(err, t.record(uuids))
}

func (t *timelines) record(uuids []string) (err error) {
	for _, uuid := range uuids {
		if !slices.Contains(t.node.Releases.UUIDs(), uuid) {
			t.node.Log.Warn("a protected guest runs on this host outside the cluster's control", "uuid", uuid)
			err = errors.Join(err, t.node.Releases.Add(uuid))
		}
	}
	return err
}

// runningWithoutHamgr returns the UUIDs of this host's replicated guests whose output hamgr neither buffers nor blocks.
func (t *timelines) runningWithoutHamgr(ctx context.Context, s core.State) (uuids []string, err error) {
	changes, err := node.ReadChanges(t.node.DataDir)
	if _, unreadable := errors.AsType[*fs.PathError](err); unreadable && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	cutOff, err := virt.IsolatedGuests()
	if err != nil {
		return nil, fmt.Errorf("list the isolated guests: %w", err)
	}

	for name, change := range changes {
		openByDesign := s.Index > 0 && s.Protections[name].Phase != core.Protected
		if !change.Copied || cutOff[change.UUID] || openByDesign {
			continue
		}
		open, err := t.runsUnbuffered(ctx, name, change.UUID)
		if err != nil && !errors.Is(err, virt.ErrNoDomain) {
			return nil, err
		}
		if open {
			uuids = append(uuids, change.UUID)
		}
	}
	return uuids, nil
}

func (t *timelines) runsUnbuffered(ctx context.Context, name, uuid string) (bool, error) {
	guest, runs, err := t.libvirt.Stray(ctx, name)
	if err != nil || !runs || guest.UUID != uuid {
		return false, err
	}
	info, err := t.libvirt.Inspect(ctx, name)
	if err != nil || len(info.NICs) == 0 { // without a network interface it has no buffer in any case
		return false, err
	}
	buffered, err := bufferqdisc.Left(node.Taps(info.NICs))
	if err != nil {
		return false, fmt.Errorf("inspect the network of %s: %w", name, err)
	}
	return !buffered, nil
}

func protectionOf(s core.State, uuid string) (core.Protection, bool) {
	for _, p := range s.Protections {
		if p.UUID == uuid {
			return p, true
		}
	}
	return core.Protection{}, false
}

// report tells the cluster about a released guest, and forgets the guest once this host's state reflects that.
func (t *timelines) report(ctx context.Context, s core.State, uuid string) error {
	c, needed := releaseReport(s, t.node.Name, uuid)
	if needed {
		if c.Kind == core.Diverged {
			c.DisksSince = t.disksSince(ctx, c)
		}
		if err := s.Understood(c); err != nil { // the disks stay until every host is upgraded
			return fmt.Errorf("report the release of %s: %w", c.Domain, err)
		}
		if err := t.node.Propose(ctx, c); err != nil {
			return fmt.Errorf("report the release of %s: %w", c.Domain, err)
		}
		if err := t.awaitApplied(ctx, c); err != nil {
			return err
		}
	} else if !t.node.Leased(s) { // s may be from before a failover
		return nil
	}
	return t.node.Releases.Remove(uuid)
}

// awaitApplied waits until this host's own state protects the diverged disks from deletion.
func (t *timelines) awaitApplied(ctx context.Context, c core.Command) error {
	applied := func() bool {
		s := t.node.Cluster.State()
		p, protected := s.Protections[c.Domain]
		return protected && p.DisksSince >= c.DisksSince || !protected && s.Ended[c.Domain].DisksSince > c.Generation
	}
	if err := wait.Until(ctx, node.Pause, func() bool { return c.Kind == core.Released || applied() }); err != nil {
		return fmt.Errorf("wait for the report on %s to be applied: %w", c.Domain, err)
	}
	return nil
}

// releaseReport returns the command that tells the cluster that a guest has run on host outside its control.
func releaseReport(s core.State, host, uuid string) (c core.Command, needed bool) {
	c = core.Command{Node: &core.Node{Name: host}, Cause: core.ReleasedCause(host)}
	if p, protected := protectionOf(s, uuid); protected {
		c.Domain, c.Generation = p.Domain, p.Generation
		if p.Primary == host { // in an older cluster, adopting the guest gives up its replica as well
			c.Kind = core.Released
			return c, s.Knows(core.Released)
		}
		p.Diverged, p.Chosen = []string{host}, ""
		c.Kind, c.Cause = core.Diverged, p.Divergence() // the alarm shows the cause
		return c, p.Disks
	}

	for name, e := range s.Ended {
		if _, reused := s.Protections[name]; e.UUID == uuid && e.Primary != host && !reused {
			c.Kind, c.Domain, c.Generation, c.LeavesNewer = core.DisksOlder, name, e.Generation, true
			c.Cause = fmt.Sprintf("it has run on both %s and %s, and each copy may have writes that the other lacks",
				host, e.Primary)
			return c, true
		}
	}
	return c, false
}

// disksSince returns the lowest generation that is above the disks from which the guest ran on this host.
func (t *timelines) disksSince(ctx context.Context, c core.Command) uint64 {
	info, err := t.libvirt.Inspect(ctx, c.Domain)
	if err != nil {
		return c.Generation // keep every copy
	}
	return image.Generation(t.libvirt, info) + 1
}

// stop powers off the copy that an operator has rejected. An orderly shutdown would let it acknowledge more writes.
func (t *timelines) stop(ctx context.Context, name string, p core.Protection) error {
	guest, runs, err := t.libvirt.Stray(ctx, name)
	if err != nil && !errors.Is(err, virt.ErrNoDomain) {
		return fmt.Errorf("stop the rejected copy: %w", err)
	}
	if !runs || guest.UUID != p.UUID {
		return nil
	}

	t.node.Log.Warn("stopping the guest because the operator chose another copy", "domain", name, "host", p.Chosen)
	if err := t.libvirt.Destroy(ctx, name); err != nil && !errors.Is(err, virt.ErrNoDomain) {
		return fmt.Errorf("stop the rejected copy: %w", err)
	}
	return nil
}
