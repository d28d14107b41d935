package agent

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"sync/atomic"
	"time"

	"github.com/hamgr/hamgr/hamgr/agent/diskstore"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/domain/definition"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/durable"
	"github.com/hamgr/hamgr/internal/logs"
	"github.com/hamgr/hamgr/internal/shell"
	"github.com/hamgr/hamgr/internal/storageid"
	"github.com/hamgr/hamgr/internal/wait"
)

// This file sets aside the images that guests have left on this host, and looks after them from then on.

const (
	// ownRound is the time between two looks at the cluster's state.
	ownRound = time.Second
	// ownInterval is the time between two checks of a guest's images while its state stays the same.
	ownInterval = 10 * time.Second
	// examineRetry is the pause after an image could not be repaired or read.
	examineRetry = time.Minute
	// sharedInterval is the time between two checks of the shared images that this host's guests have left on others.
	sharedInterval = 3 * time.Second
	// ownHostTimeout limits the request for the definition of a guest.
	ownHostTimeout = 5 * time.Second
)

// ownWatch is the state of watchOwnImages.
type ownWatch struct {
	guests   map[string]*ownGuest // by UUID
	adopted  bool                 // see adoptOwnImages
	retry    time.Time            // of the adoption
	warnings logs.Throttle
}

// ownGuest is what is known about a guest with own images on this host.
type ownGuest struct {
	name    string
	host    string // node.SettledOn at the last check
	checked time.Time
	problem string // as reported

	examining atomic.Bool
}

func (a *Agent) watchOwnImages(ctx context.Context) {
	w := &ownWatch{guests: map[string]*ownGuest{}}
	for wait.Sleep(ctx, ownRound) == nil {
		if a.agreed().Index > 0 {
			a.checkOwnImages(ctx, w)
		}
	}
}

func (a *Agent) checkOwnImages(ctx context.Context, w *ownWatch) {
	warn := func(name string, err error) {
		if err != nil && ctx.Err() == nil && w.warnings.Allow(name) {
			a.node.Log.Warn("could not look after the images that a guest has left; retrying", "domain", name, "err", err)
		}
	}
	if !w.adopted && time.Now().After(w.retry) {
		err := a.adoptOwnImages(ctx)
		w.adopted, w.retry = err == nil, time.Now().Add(ownInterval)
		warn("", err)
	}

	uuids, err := image.GuestsWithOwn(a.node.Libvirt)
	if err != nil {
		warn("", err)
		return
	}
	maps.DeleteFunc(w.guests, func(uuid string, g *ownGuest) bool {
		gone := !slices.Contains(uuids, uuid)
		if gone {
			a.reportOwn(uuid, g, "")
			warn(g.name, a.node.ReportOwn(ctx, g.name, uuid))
		}
		return gone
	})
	for _, uuid := range uuids {
		if w.guests[uuid] == nil {
			w.guests[uuid] = &ownGuest{}
		}
		if g := w.guests[uuid]; time.Since(g.checked) >= ownInterval || a.node.SettledOn(g.name, uuid) != g.host {
			err := a.tendOwnImages(ctx, uuid, g)
			warn(g.name, err)
		}
	}
}

// watchSharedImages sets aside the shared images of this host's guests while the hosts that should do so are down.
func (a *Agent) watchSharedImages(ctx context.Context) {
	var warnings logs.Throttle
	for wait.Sleep(ctx, sharedInterval) == nil {
		a.checkSharedImages(ctx, &warnings)
	}
}

func (a *Agent) checkSharedImages(ctx context.Context, warnings *logs.Throttle) {
	for name, p := range a.node.View(a.node.Cluster.State()).Own.Protections {
		if err := a.node.SetAsideForOthers(ctx, p); err != nil && ctx.Err() == nil && warnings.Allow(name) {
			a.node.Log.Warn("an outdated image on a share keeps its name; retrying", "domain", name, "err", err)
		}
	}
}

// ImageInUse reports whether a guest on this host uses a shared image that another host is about to set aside.
func (a *Agent) ImageInUse(ctx context.Context, uuid string, paths []string, inode uint64) (bool, error) {
	if err := a.up(ctx); err != nil {
		return false, err
	}
	used, err := image.SharedInUse(ctx, a.node.Libvirt, paths, inode, uuid)
	if used {
		return true, nil
	}
	return false, err
}

// adoptOwnImages records the images of the guests that were protected before the upgrade to level 14. It does that only
// once, because its evidence is weaker than that of a session.
func (a *Agent) adoptOwnImages(ctx context.Context) error {
	done := durable.Record[bool](filepath.Join(a.node.DataDir, "own-images-recorded"))
	if _, found, err := done.Load(); found || err != nil {
		return err
	}
	var failures []error
	for _, p := range a.node.Cluster.State().Protections {
		recorded, made := definition.IsRecorded(a.node.Libvirt, p.UUID)
		failures = append(failures, image.AdoptOwn(ctx, a.node.Libvirt, p, recorded && !made))
	}
	if err := errors.Join(failures...); err != nil {
		return err
	}
	return done.Store(true)
}

// tendOwnImages checks the own images of one guest.
func (a *Agent) tendOwnImages(ctx context.Context, uuid string, g *ownGuest) error {
	g.checked = time.Now()
	record, err := image.LoadOwn(a.node.Libvirt, uuid)
	if err != nil {
		return err
	}
	name := a.node.Cluster.State().PresentName(record.Guest, uuid)
	g.name, g.host = name, a.node.SettledOn(name, uuid)
	if g.host != a.node.Name && g.host != "" && (a.hasJob(name) || a.local.HasLeftover(name)) {
		g.host = "" // Its previous QEMU has yet to be stopped, so the next round tries again.
		return nil
	}

	isProtected := func() bool { return a.node.Cluster.State().Protections[name].UUID == uuid }
	isFree := func() bool {
		e := a.node.Cluster.State().Ended[name]
		return !isProtected() && (e.UUID != uuid || e.Primary == a.node.Name && !a.hasCopies(name, uuid))
	}
	failure := errors.Join(a.node.CatchUpOwn(ctx, name, uuid), a.setAside(ctx, name, uuid), a.reclaimLost(ctx, name, uuid, record))
	taken, err := image.TidyOwn(ctx, a.node.Libvirt, uuid, isProtected, isFree)
	onCopy, unknown := a.copyProblem(ctx, name, uuid)
	if err == nil && unknown == nil {
		a.reportOwn(uuid, g, cmp.Or(damageProblem(ctx, name, record), a.takenProblem(ctx, name, taken), onCopy))
	}
	a.examineOwn(ctx, uuid, g)
	return errors.Join(failure, err, unknown, a.node.ReportOwn(ctx, name, uuid))
}

// examineOwn repairs and checks a guest's set-aside images in the background.
func (a *Agent) examineOwn(ctx context.Context, uuid string, g *ownGuest) {
	if name := g.name; g.examining.CompareAndSwap(false, true) {
		a.work.Go(func() {
			defer g.examining.Store(false)
			if err := image.ExamineOwn(ctx, a.node.Libvirt, uuid); err != nil && ctx.Err() == nil {
				a.node.Log.Warn("could not examine an image that a guest has left", "domain", name, "err", err)
				_ = wait.Sleep(ctx, examineRetry)
			}
		})
	}
}

// damageProblem describes a set-aside image that has failed its check, or returns "".
func damageProblem(ctx context.Context, name string, record image.OwnRecord) string {
	for _, o := range record.Images {
		if err := o.Damaged(); err != nil && !o.Retired && o.Check(ctx).State != storageid.Gone {
			return fmt.Sprintf("%s cannot return to its image, because %v; check the guest's data, "+
				"and run hamgr disks %s --move %s while the guest is on this host", name, err, shell.Arg(name), shell.Arg(filepath.Dir(o.Path)))
		}
	}
	return ""
}

// hasCopies reports whether disk_dir may have a copy of a guest.
func (a *Agent) hasCopies(name, uuid string) bool {
	copies, err := a.node.Disks().Copies(diskstore.Guest{Name: name, UUID: uuid}, a.node.Cluster.State())
	return len(copies) > 0 || err != nil
}

// setAside sets aside the own images that a guest has left. They stay in place while its host cannot describe the
// guest, because they may be all that is left of it.
func (a *Agent) setAside(ctx context.Context, name, uuid string) error {
	if uuid == "" { // It has never been protected.
		return nil
	}
	images, err := image.OwnImages(a.node.Libvirt, uuid)
	pending := slices.ContainsFunc(slices.Collect(maps.Values(images)), func(o image.Own) bool {
		return !o.IsAside || o.Merging
	})
	host, s := a.node.SettledOn(name, uuid), a.node.Cluster.State()
	if !pending || host == "" || host == a.node.Name && !a.hasCopies(name, uuid) {
		return err
	}
	// After the protection, the owner may have started the guest from them.
	startedSince := func(o image.Own) bool { return o.Timeline != s.Ended[name].DisksSince }
	if s.Protections[name].UUID != uuid && slices.ContainsFunc(slices.Collect(maps.Values(images)), startedSince) {
		return nil
	}

	if xml, known := a.definitionOn(ctx, host, name); known {
		return a.node.SetAside(ctx, name, uuid, xml)
	}
	return nil
}

func (a *Agent) definitionOn(ctx context.Context, host, name string) (xml string, known bool) {
	owner, member := a.node.Cluster.State().Nodes[host]
	if !member {
		return "", false
	}
	ctx, cancel := context.WithTimeout(ctx, ownHostTimeout)
	defer cancel()
	xml, err := a.node.Host(owner).Definition(ctx, name)
	return xml, err == nil
}

// reclaimLost gives the images their names back if the guest was lost when its protection ended. Its owner can then
// start it from them with virsh. That would ruin an overlay, so an image with one stays aside.
func (a *Agent) reclaimLost(ctx context.Context, name, uuid string, record image.OwnRecord) error {
	s := a.node.Cluster.State()
	if e := s.Ended[name]; e.UUID != uuid || !e.Lost || s.Protections[name].UUID != "" {
		return nil
	}
	aside := slices.DeleteFunc(record.Images, func(o image.Own) bool { return !o.IsAside || o.Retired })
	for _, o := range aside {
		if above, err := image.OverlaysOn(ctx, a.node.Libvirt, uuid, o); len(above) > 0 || err != nil || o.Mixed {
			return err
		}
	}
	if len(aside) == 0 {
		return nil
	}
	return image.Reclaim(ctx, a.node.Libvirt, name)
}

// retireOwn deletes the set-aside image whose name a moved disk has taken, unless that would lose anything.
func (a *Agent) retireOwn(ctx context.Context, name string, moved apiv1.MovedDisk) {
	s := a.node.Cluster.State()
	g := diskstore.Guest{Name: name, UUID: cmp.Or(s.Protections[name].UUID, s.Ended[name].UUID)}
	if g.UUID == "" {
		return
	}
	err := image.RetireOwn(ctx, a.node.Libvirt, g.UUID, moved, func(o image.Own) bool {
		deletable, _ := a.judgeSetAside(ctx, g, o, s)
		return deletable == apiv1.DeletableYes
	})
	if err != nil {
		a.node.Log.Warn("the guest's outdated image stays", "domain", name, "err", err)
	}
}

// usedOn reports whether a guest on another host has been given an image under the name of a shared one.
func (a *Agent) usedOn(ctx context.Context, host, name string, o image.Own) (bool, error) {
	if !o.Shared || host == a.node.Name {
		return false, nil
	}
	ctx, cancel := context.WithTimeout(ctx, ownHostTimeout)
	defer cancel()
	disks, err := a.node.Host(a.node.Cluster.State().Nodes[host]).Disks(ctx, name, nil)
	if errors.Is(err, virt.ErrNoDomain) {
		return false, nil
	}
	if err != nil {
		return false, fmt.Errorf("ask %s for the guest's disks: %w", host, err)
	}
	isImage := func(d apiv1.DiskFile) bool { return o.Is(d.Newest) || image.SameImage(o.Path, d.Newest) }
	return slices.ContainsFunc(disks.Disks, isImage), nil
}

func (a *Agent) reportOwn(uuid string, g *ownGuest, problem string) {
	if problem != g.problem && a.node.ReportProblem != nil {
		a.node.ReportProblem("own images of "+uuid, problem)
	}
	g.problem = problem
}
