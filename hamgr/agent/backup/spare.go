package backup

import (
	"cmp"
	"context"
	"errors"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain"
	"github.com/hamgr/hamgr/internal/durable"
	"github.com/hamgr/hamgr/storage"
	"github.com/hamgr/hamgr/storage/wire"
)

// A backup that was away for a while has whole disks of the guest, as they were then (core.Spare). They stay so while it is sent what they lack. If
// nothing newer is left, somebody may have the guest booted from them.

// laterHello becomes helloFile when the disks are those of its session. helloFile belongs to the session that the disks say they are of: what is half
// of another session is never booted.
const laterHello = helloFile + ".later"

// olderGone is called before the disks change without a commit.
func (b *diskReplica) olderGone(why string) {
	b.adopt()
	b.noSpare(why)
}

// noSpare tells people that this host has no older copy any more, if it had one.
func (s *standby) noSpare(why string) {
	n, h := s.set.node, s.hello
	if n.Cluster.State().Protections[h.Domain].Spare.Node != n.Name {
		return
	}
	s.log.Warn("should the guest's host die before all of its disks has come, it cannot be booted here", "cause", why)
	s.set.work.Go(func() {
		_ = n.Tell(s.ctx, core.Command{Kind: core.SpareGone, Domain: h.Domain, Generation: h.Generation, Backup: n.Name, Cause: why})
	})
}

// adopt has the disks be of this session from now on.
func (b *diskReplica) adopt() {
	if !b.gathers {
		return
	}
	b.gathers = false
	dir := b.diskDir()
	if err := os.Rename(filepath.Join(dir, laterHello), filepath.Join(dir, helloFile)); err != nil {
		b.log.Warn("a hamgr that is started again could not boot the guest", "err", err)
		_ = os.Remove(filepath.Join(dir, helloFile))
	}
}

// findSpare moves the newest older copy to where left looks for what it boots. busy: it has to be tried again.
func (b *Backups) findSpare(o core.Protection) (busy bool) {
	guest := b.node.DisksOf(o.Domain, o.UUID)
	to := filepath.Join(guest, strconv.FormatUint(o.Generation-1, 10))
	if _, err := os.Lstat(to); err == nil || o.Spare.Ran { // then it is started from its definition
		return false
	}
	if !b.dirs.TryLock() { // disks are being removed, which may take long
		return true
	}
	defer b.dirs.Unlock()
	newest, _ := newestSpare(guest)
	err := os.ErrNotExist
	if newest != "" {
		err = storage.Move(newest, to)
	}
	if err != nil {
		b.node.Log.Warn("there are no older disks of the guest that can be booted", "domain", o.Domain, "err", err)
	}
	return false
}

// newestSpare is the directory with the newest copy of a guest's disks from which it can be booted, and until when that has all; "": there is none.
func newestSpare(guest string) (newest string, until time.Time) {
	for _, dir := range node.InDir(guest) {
		h, err := helloIn(dir)
		if err != nil {
			continue
		}
		if of := storage.WholeUntil(dir, h.Session); of.After(until) {
			newest, until = dir, of
		}
	}
	return newest, until
}

func helloIn(dir string) (h wire.Hello, err error) {
	err = durable.ReadJSON(filepath.Join(dir, helloFile), &h)
	return h, err
}

// takeSpare says that an older copy is to be booted here, and something has to end before.
func (b *Backups) takeSpare(o core.Protection) (wait bool) {
	if !o.BootsSpare(b.node.Name) {
		return false
	}
	if s := b.of(o.Domain); s != nil {
		return s.hello.Generation+1 != o.Generation // of a session that is over
	}
	return b.findSpare(o)
}

// knowsSpares says that all hosts understand what follows.
func knowsSpares(s core.State) bool { return s.Level() >= core.Since["Kind="+string(core.SpareFound)] }

// retryEvery is how often a guest is tried that could not be booted here.
const retryEvery = time.Minute

// offerSpares tells the cluster from which disks here lost guests could be booted. The hosts may have lost their power since they knew that. A guest that did not
// boot here after a failover, while nothing newer is left, is booted when that works.
func (b *Backups) offerSpares(ctx context.Context, known core.State) {
	if !knowsSpares(known) {
		return
	}
	for name, p := range known.Protections {
		if p.Phase != core.Lost || p.Primary == b.node.Name || p.Function || b.Has(name) {
			continue
		}
		c := core.Command{Domain: name, Generation: p.Generation}
		if p.Spare.Node == b.node.Name && p.Spare.NotBooted != "" {
			if time.Since(b.retried[name]) < retryEvery {
				continue
			}
			b.retried[name] = time.Now()
			lacks := b.trySpare(ctx, p)
			if c.Kind, c.Backup, c.Cause = core.BootSpare, b.node.Name, "what it lacked on "+b.node.Name+" is there"; lacks != nil {
				c.Kind, c.Spare = core.SpareFound, &core.Spare{Node: b.node.Name, Of: p.Spare.Of, NotBooted: lacks.Error()}
			}
		} else if found := b.spareOf(ctx, known, p); found.Node != "" {
			c.Kind, c.Spare = core.SpareFound, &found
		}
		if c.Kind == core.BootSpare || c.Spare != nil && p.LacksSpare(*c.Spare) {
			_ = b.node.Propose(ctx, c) // it is tried again
		}
	}
}

// spareOf is what a lost guest could be started from here: the disks from which it ran here last, or a replica.
func (b *Backups) spareOf(ctx context.Context, known core.State, p core.Protection) (found core.Spare) {
	if dir, until := newestSpare(b.node.DisksOf(p.Domain, p.UUID)); dir != "" {
		found = core.Spare{Node: b.node.Name, Of: until}
	}
	left := known.Left(p, b.node.Name)
	if !p.Disks || !left.After(found.Of) || p.Spare.Node == b.node.Name && p.Spare.Ran {
		return found
	}
	if i, err := b.node.Libvirt.Inspect(ctx, p.Domain); err == nil && i.UUID == p.UUID && !i.Running() && !i.Sleeps() {
		found = core.Spare{Node: b.node.Name, Of: left, Ran: true}
	}
	return found
}

// trySpare says why a guest could still not be booted here.
func (b *Backups) trySpare(ctx context.Context, p core.Protection) error {
	dir, _ := newestSpare(b.node.DisksOf(p.Domain, p.UUID))
	h, err := helloIn(dir)
	if err != nil {
		return err
	}
	free, err := node.FreeMemory()
	if err != nil {
		return err
	}
	list, err := b.node.Libvirt.StartMisfits(ctx, domain.Needs{XML: h.DomainXML}, nil, free)
	if err != nil || len(list) > 0 {
		return cmp.Or(err, errors.New(strings.Join(list, "; ")))
	}
	ctx, cancel := context.WithTimeout(ctx, standbyTimeout)
	defer cancel()
	release, err := b.reserve(ctx, p.Domain, cancel)
	if err != nil {
		return err
	}
	defer release()
	return b.startBoot(ctx, h, filepath.Join(dir, trialDir))
}
