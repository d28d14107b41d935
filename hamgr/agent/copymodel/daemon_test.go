package copymodel

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing/synctest"
	"time"

	"libvirt.org/go/libvirt"

	"github.com/hamgr/hamgr/bufferqdisc"
	"github.com/hamgr/hamgr/bufferqdisc/input"
	"github.com/hamgr/hamgr/hamgr/agent/diskstore"
	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/agent/protocol"
	"github.com/hamgr/hamgr/hamgr/agent/replica"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/hamgr/domain/standby"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/storage"
	"github.com/hamgr/hamgr/storage/wire"
	"github.com/hamgr/hamgr/test/faultfs"
)

// daemon is one process on the host under test. It takes the place of package agent.
type daemon struct {
	*managers
	disk     *faultfs.FS
	node     *node.Node
	host     *replica.Host
	listener listener
	cancel   context.CancelFunc
	running  sync.WaitGroup
}

// boot starts the host, which has a new boot ID and an empty run_dir then.
func (w *world) boot() {
	w.boots++
	id := fmt.Sprint("boot", w.boots)
	storage.BootID = func() string { return id }
	w.startDaemon()
}

func (w *world) startDaemon() {
	dir := w.scratch.Dir()
	d := &daemon{managers: w.managers, disk: w.disk, listener: make(listener)}
	d.node = node.New(node.Config{
		ClusterID: "model", Name: here, Log: w.log, DiskDir: w.disk.Dir(),
		RunDir: filepath.Join(dir, storage.BootID()), DataDir: filepath.Join(dir, "data"),
		MemoryDir: filepath.Join(dir, "memory"),
	}, d)
	must(errors.Join(os.MkdirAll(d.node.RunDir, 0o700), os.MkdirAll(d.node.DataDir, 0o700)))
	d.node.Libvirt = w.libvirt
	d.node.Storage = nil // No worker would notice the end of a fault.
	d.host = replica.New(d.node, d)
	d.host.Boot, d.host.TryBoot = bootDomain, func(context.Context, *virt.Host, standby.Spec) error { return nil }
	d.host.OpenBase = openBase

	for _, g := range w.guests {
		if w.managers.of(g).Phase == core.Recovering { // The previous process has not reported its boot.
			w.stopDomain(g, false)
		}
	}

	d.register(here, storage.BootID())
	if err := d.node.Disks().FinishPromotions(d.State()); err != nil {
		w.log.Warn("failed to finish promotions", "err", err)
	}

	var ctx context.Context
	ctx, d.cancel = context.WithCancel(context.Background())
	d.running.Go(func() { d.host.Serve(ctx, d.listener) })
	d.running.Go(func() { d.node.Follow(ctx, d.host.Changed(), d.reconcile) })
	w.daemon = d
	synctest.Wait()
}

func (w *world) stopDaemon() {
	for _, g := range w.guests {
		g.hangUp()
	}
	if d := w.daemon; d != nil {
		d.cancel()
		d.listener.Close()
		d.running.Wait()
		synctest.Wait()
		w.daemon = nil
	}
}

func (d *daemon) reconcile(s core.State) time.Duration {
	for _, p := range s.Protections {
		d.takesOver(p)
	}
	d.host.Update(s)
	return time.Hour
}

// takesOver reports whether the host is still trying to restore a guest.
func (d *daemon) takesOver(p core.Protection) bool {
	return protocol.Has(here, p) && d.host.TakeOver(p)
}

func (d *daemon) Propose(_ context.Context, c core.Command) error {
	if d.disk.Killed() {
		return errors.New("the daemon was killed")
	}
	defer d.announce()
	return d.apply(c)
}

func (d *daemon) AwaitEnded(context.Context, string) error                   { return nil }
func (d *daemon) Restoring(core.Protection, []virt.NIC, [][2]netip.AddrPort) {}
func (d *daemon) Delivered(string, input.RecorderStats)                      {}
func (d *daemon) Stood(string, time.Duration)                                {}

func (d *daemon) Restored(_ core.Protection, _ *bufferqdisc.Gate, c core.Command) {
	_ = d.Propose(context.Background(), c) // finishFailover sees the result.
}

func (g *guest) id() diskstore.Guest { return diskstore.Guest{Name: g.name, UUID: g.uuid} }

// listedCopy is a copy as the host lists it.
type listedCopy struct {
	diskstore.Copy
	bytes   [places]int64 // that its files take
	changed int64         // the latest ctime of its files
}

func (d *daemon) copies(g *guest) (list []listedCopy) {
	copies, err := d.node.Disks().Copies(g.id(), d.State())
	must(err)
	for _, c := range copies {
		listed := listedCopy{Copy: c}
		if g.lostBase && listed.liesOnFirstImage() && c.Info.Commit.Session != "" { // Only the host's replicas know that.
			listed.State = core.CopyFailed
		}
		list = append(list, listed)
	}
	return list
}

// images returns the paths of the copy's disks.
func (c listedCopy) images() []string {
	return slices.DeleteFunc(slices.Clone(c.Info.Files), func(path string) bool {
		return filepath.Ext(path) != ".raw" && !storage.IsOwnOverlay(path)
	})
}

func manifestIn(dir string) string { return filepath.Join(dir, "made-by-hamgr") }

// expectedFiles returns the paths that a flushed replica of the guest consists of.
func (c listedCopy) expectedFiles(g *guest) []string {
	paths := []string{manifestIn(c.Dir), c.Dir + "/replica", c.Dir + "/flushed", c.Dir + "/hello"}
	for target := range g.disks {
		path := storage.ImageIn(c.Dir, target)
		if paths = append(paths, path); storage.IsOwnOverlay(path) {
			paths = append(paths, path+".table")
		}
	}
	return paths
}

// isStaged reports whether the images alone may not be the whole copy.
func (c listedCopy) isStaged() bool {
	return slices.ContainsFunc(c.Info.Files, func(path string) bool { return filepath.Ext(path) == ".later" })
}

// prepareBoot does to the duplicate of a copy in dir what the host does before it boots a guest.
func (c listedCopy) prepareBoot(dir string) error {
	hello := c.Info.Hello
	disks, err := storage.Open(dir, storage.OpenOptions{Session: hello.Session, Disks: hello.Disks, Stale: true})
	if err != nil {
		return err
	}
	return errors.Join(disks.Freeze(0), disks.Close())
}

// prepareSession does what the host does before it replicates a guest to another one.
func (d *daemon) prepareSession(g *guest) error {
	var paths []string
	for target := range g.disks {
		paths = append(paths, g.path(target))
	}
	if g.recorded {
		d.recordOwn(g)
	}
	_, err := d.node.Disks().PrepareSession(g.id(), paths, d.State())
	return err
}

// recordHandover does what the host does after a guest has left it in a planned move.
func (d *daemon) recordHandover(g *guest, session string) (err error) {
	h := node.Handover{Time: time.Now(), Images: map[string]image.Image{}, Hello: wire.Hello{
		Domain: g.name, UUID: g.uuid, Generation: d.of(g).Generation, Session: session, Boot: true,
		DomainXML: g.xml(), Disks: g.describe(),
	}}
	var paths []string
	for target := range g.disks {
		chain, err := storage.BackingChain(g.path(target))
		if err != nil {
			return err
		}
		h.Images[target], paths = g.image(target), slices.Concat(paths, []string{g.path(target)}, chain)
	}
	if h.Files, err = storage.VersionsOf(paths); err != nil {
		return err
	}
	return d.node.HandoverOf(g.uuid).Store(h)
}

// openSnapshot returns the ID of a new snapshot, or "" if the host refuses.
func (d *daemon) openSnapshot(p core.Protection) string {
	snapshot, _ := d.host.Snapshot(p)
	return snapshot.ID
}

// readSnapshot reads and closes a snapshot of disks that have the same sizes as like.
func (d *daemon) readSnapshot(id string, like content) (content, error) {
	defer d.host.ReadSnapshot(context.Background(), id, apiv1.SnapshotRead{End: true})
	got := content{}
	for disk, target := range like.targets() {
		q := apiv1.SnapshotRead{Disk: disk}
		for block := range uint64(len(like[target]) / blockSectors) {
			q.Blocks = append(q.Blocks, block)
		}
		data, err := d.host.ReadSnapshot(context.Background(), id, q)
		if err != nil {
			return nil, err
		}
		got[target], err = condense(data)
		must(err)
	}
	return got, nil
}

// bootDomain starts a domain in libvirt's test driver, which rejects the flags that package standby uses.
func bootDomain(ctx context.Context, h *virt.Host, spec standby.Spec) ([]virt.NIC, error) {
	xml := spec.XML
	for target, disk := range spec.Disks {
		if _, err := os.Stat(disk.Path); err != nil {
			return nil, err
		}
		source := fmt.Sprintf(`<source file="%s"/>`, disk.Path)
		if storage.IsOwnOverlay(disk.Path) {
			base, err := storage.BackingPath(disk.Path)
			if err != nil {
				return nil, err
			}
			source += fmt.Sprintf(`<backingStore type="file"><format type="raw"/><source file="%s"/></backingStore>`, base)
		}
		xml = strings.Replace(xml, `<source file="/elsewhere/`+target+`"/>`, source, 1)
	}
	var name string
	err := h.WithConnection(ctx, "define", func(c *libvirt.Connect) error {
		d, err := c.DomainDefineXML(xml)
		if err != nil {
			return err
		}
		defer d.Free()
		name, err = d.GetName()
		return err
	})
	if err != nil {
		return nil, err
	}
	return []virt.NIC{}, startWithLoan(ctx, h, name)
}

// bootedFrom returns the directory of the images that a guest is running from.
func (w *world) bootedFrom(g *guest) string {
	images, err := image.OfGuest(context.Background(), w.libvirt, g.name)
	must(err)
	return filepath.Dir(images.Paths[0])
}

func (w *world) stopDomain(g *guest, undefine bool) {
	_ = w.libvirt.WithDomain(context.Background(), g.name, "stop", func(d *libvirt.Domain) error {
		_ = d.Destroy() // It may not be running, or not exist.
		if undefine {
			return d.Undefine()
		}
		return nil
	})
}

// stopDomains removes the domains of an earlier plan.
func (w *world) stopDomains() {
	must(w.libvirt.WithConnectionUnbounded(func(c *libvirt.Connect) error {
		return virt.ForEachDomain(c, 0, func(d *libvirt.Domain) error {
			_, _ = d.Destroy(), d.Undefine() // It may not be running, or not be defined.
			return nil
		})
	}))
}
