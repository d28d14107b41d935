package takeover

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"testing"

	"libvirt.org/go/libvirt"

	"github.com/hamgr/hamgr/hamgr/agent/diskstore"
	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/cluster/clustertest"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/definition"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/storage"
	"github.com/hamgr/hamgr/storage/wire"
	"github.com/hamgr/hamgr/test/check"
	"github.com/hamgr/hamgr/test/volume"
)

// site is the host h2 with libvirt's test driver, and its cluster. The guest g1 runs on h1.
type site struct {
	*clustertest.Cluster
	t    *testing.T
	node *node.Node

	onState func() // is called before the state is read; may be nil

	extraXML    string // part of every definition
	formerImage string // that g1 ran from on h2
	hello       wire.Hello
	replica     *storage.Disks
}

func newSite(t *testing.T, diskDir string) *site {
	s := &site{Cluster: clustertest.New(t, "h1", "h2", "h3"), t: t, formerImage: filepath.Join(t.TempDir(), "g1.raw")}
	s.Edit("g1", func(p *core.Protection) {
		p.Order = core.Order{Domain: "g1", UUID: uuid, Mode: core.Buffer, Disks: true}
		p.Owner = core.Owner{Primary: "h1", Phase: core.Solo, Generation: 4, DisksSince: 1}
	})
	s.node = node.New(node.Config{
		Name: "h2", RunDir: t.TempDir(), DataDir: t.TempDir(), DiskDir: diskDir, Log: slog.New(slog.DiscardHandler),
	}, s)

	before := virt.DefinitionDir
	virt.DefinitionDir = t.TempDir()
	t.Cleanup(func() { virt.DefinitionDir = before })

	var err error
	s.node.Libvirt, err = virt.Open(t.Context(), "test:///default")
	check.Must(t, err)
	s.node.Libvirt.Images.Own = diskDir
	t.Cleanup(func() {
		s.undefine() // All connections to the test driver share their domains.
		s.node.Libvirt.Close()
	})
	return s
}

func (s *site) State() core.State {
	if s.onState != nil {
		s.onState()
	}
	return s.Cluster.State()
}

func (s *site) guest() core.Protection { return s.Guest("g1") }

func (s *site) apply(c core.Command) {
	s.t.Helper()
	c.Domain, c.Generation = "g1", s.guest().Generation
	check.Must(s.t, s.Apply(c))
}

func (s *site) xml(memory int, path string) string {
	return fmt.Sprintf(`<domain type="test"><name>g1</name><uuid>%s</uuid><memory unit="MiB">%d</memory>%s<devices>
<disk type="file" device="disk"><driver name="qemu" type="raw"/><source file="%s"/><target dev="vda"/></disk>
</devices></domain>`, uuid, memory, s.settings(), path)
}

func (s *site) settings() string {
	if s.extraXML != "" {
		return s.extraXML
	}
	return `<os><type arch="x86_64">hvm</type></os>`
}

func (s *site) define(memory int, path string) {
	s.t.Helper()
	check.Must(s.t, s.node.Libvirt.Define(s.t.Context(), s.xml(memory, path)))
}

func (s *site) onDomain(do func(*libvirt.Domain) error) error {
	return s.node.Libvirt.WithDomain(context.Background(), "g1", "change", do)
}

func (s *site) undefine() {
	err := s.onDomain(func(d *libvirt.Domain) error {
		_ = d.Destroy() // It may be off.
		return d.UndefineFlags(libvirt.DOMAIN_UNDEFINE_MANAGED_SAVE)
	})
	if !errors.Is(err, virt.ErrNoDomain) {
		check.Must(s.t, err)
	}
}

// useOlderCopy makes the guest's former image one that hamgr has created.
func (s *site) useOlderCopy() {
	s.formerImage = filepath.Join(s.node.Disks().CopyDir(diskstore.Guest{Name: "g1", UUID: uuid}, 2), "vda.raw")
	check.Must(s.t, os.MkdirAll(filepath.Dir(s.formerImage), 0o700))
}

// ranHere leaves the definition and the records of the guest's earlier stay on h2.
func (s *site) ranHere() {
	check.Must(s.t, os.WriteFile(s.formerImage, nil, 0o600))
	s.define(formerMemory, s.formerImage)
	check.Must(s.t, definition.Record(s.t.Context(), s.node.Libvirt, "g1"))
	s.recordDisks(3)
}

func (s *site) recordDisks(generation uint64) {
	last := image.LastRun{Host: "h2", UUID: uuid, Generation: generation}
	_, err := image.CheckNewest(s.t.Context(), s.node.Libvirt, "g1", last, "h2", true)
	check.Must(s.t, err)
	check.Must(s.t, image.AcknowledgeReplaced(s.t.Context(), s.node.Libvirt, "g1"))
}

// receiveReplica makes h2 the backup host. change may add to the guest's description.
func (s *site) receiveReplica(change func(*wire.Hello)) {
	s.apply(core.Command{Kind: core.Assign, Backup: "h2"})
	s.hello = wire.Hello{
		Domain: "g1", UUID: uuid, Generation: s.guest().Generation, Session: "a",
		DomainXML: s.xml(currentMemory, "/images/on-h1.raw"), Disks: []wire.Disk{{Target: "vda", Size: 1 << 20}},
	}
	if change != nil {
		change(&s.hello)
	}

	var err error
	dir := s.node.Disks().CopyDir(diskstore.Guest{Name: "g1", UUID: uuid}, s.hello.Generation)
	s.replica, err = storage.CreateDisksIn(dir, "a", s.hello.Disks, nil)
	check.Must(s.t, err)
	s.t.Cleanup(func() { s.replica.Close() })
	check.Must(s.t, s.replica.WriteHello(s.hello))
	s.replica.Expect(1, 0)
	check.Must(s.t, s.replica.Commit(1))
	_, err = s.replica.Flush()
	check.Must(s.t, err)
	s.apply(core.Command{Kind: core.Synced})
}

// step is one step of a takeover that changes the cluster's state, disk_dir or libvirt. replica/restore.go takes them in
// the same order.
type step struct {
	name string
	take func(*site) error
}

func command(c core.Command) func(*site) error {
	return func(s *site) error {
		s.apply(c)
		return nil
	}
}

func takeoverSteps(planned bool) []step {
	decide := func(s *site) error {
		if planned {
			s.apply(core.Command{Kind: core.Move})
		}
		s.apply(core.Command{Kind: core.FailOver, Provisional: true, Planned: planned, KeepsDisks: planned})
		return nil
	}
	return append([]step{{"decide", decide}},
		step{"freeze", func(s *site) error { return s.replica.Freeze(s.guest().Generation) }},
		step{"sync", func(s *site) error { return s.replica.Sync() }},
		step{"confirm", command(core.Command{Kind: core.FailoverConfirmed})},
		step{"report", command(core.Command{Kind: core.Restored})},
		step{"define", func(s *site) error {
			return s.node.Libvirt.Define(s.t.Context(), s.xml(currentMemory, s.replica.Path(0)))
		}},
		step{"remove the description", func(s *site) error { return s.replica.RemoveHello() }},
	)
}

// failOverUntilDefine takes the steps of a failover that precede the new definition.
func (s *site) failOverUntilDefine() {
	for _, step := range takeoverSteps(false) {
		if step.name == "define" {
			break
		}
		check.Must(s.t, step.take(s))
	}
	s.apply(core.Command{Kind: core.MarkLost, Stopped: true})
}

// cutPower discards what is not durable in disk_dir, and all of run_dir. It then does what a new daemon does first.
func (s *site) cutPower(disk *volume.Volume) {
	check.Must(s.t, disk.CutPower())
	s.replica.Close()
	check.Must(s.t, disk.PowerOn())
	s.node.RunDir = s.t.TempDir()
	before := storage.BootID
	storage.BootID = func() string { return before() + "+" }
	s.t.Cleanup(func() { storage.BootID = before })

	check.Must(s.t, s.node.Disks().FinishPromotions(s.State()))
	s.apply(core.Command{Kind: core.MarkLost, Stopped: true})
}

// start takes the steps with which the guest's job starts a lost guest.
func (s *site) start() error {
	ctx, p := s.t.Context(), s.guest()
	if err := Complete(ctx, s.node, p); err != nil {
		return err
	}
	last := image.LastRun{Host: p.Primary, UUID: p.UUID, Generation: p.Generation}
	if _, err := image.PrepareStart(ctx, s.node.Libvirt, "g1", last, "h2"); err != nil {
		return err
	}
	dir, err := s.node.RestoredDisks(p)
	if err != nil {
		return err
	}
	return definition.StartDefined(ctx, s.node.Libvirt, "g1", dir)
}

func (s *site) complete() {
	s.t.Helper()
	check.Must(s.t, Complete(s.t.Context(), s.node, s.guest()))
}

func (s *site) wantDefinition(memory uint64, path string) {
	s.t.Helper()
	info, err := s.node.Libvirt.Inspect(s.t.Context(), "g1")
	check.Must(s.t, err)
	got := image.FilesByTarget(info.Domain)
	if info.MemoryBytes>>20 != memory || !maps.Equal(got, map[string]string{"vda": path}) {
		s.t.Errorf("got %d MiB and the disks %v, want %d MiB and %s", info.MemoryBytes>>20, got, memory, path)
	}
}

func (s *site) wantUndefined() {
	s.t.Helper()
	if _, err := s.node.Libvirt.Inspect(s.t.Context(), "g1"); !errors.Is(err, virt.ErrNoDomain) {
		s.t.Errorf("got %v, want the guest to stay undefined", err)
	}
}

// interruptedSite returns a site whose guest has returned to h2, and has been lost before it was defined there.
func interruptedSite(t *testing.T, arrange func(*site), change func(*wire.Hello)) *site {
	s := newSite(t, t.TempDir())
	if arrange != nil {
		arrange(s)
	}
	s.ranHere()
	s.receiveReplica(change)
	s.failOverUntilDefine()
	return s
}
