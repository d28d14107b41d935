package replica

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/agent/protocol"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/durable"
	"github.com/hamgr/hamgr/storage"
	"github.com/hamgr/hamgr/storage/qcow2"
	"github.com/hamgr/hamgr/storage/wire"
	"github.com/hamgr/hamgr/test/check"
)

// emptyBase stands for the QEMU that reads a base.
type emptyBase struct {
	emptyDisk
	size uint64
}

func (b emptyBase) Size() uint64                          { return b.size }
func (emptyBase) NextData(uint64) (uint64, uint64, error) { return 0, 0, io.EOF }

// ownSite is a site whose guest has left a qcow2 image with a template on h2, in a planned move.
type ownSite struct {
	*site
	aside, template string
	move            node.Handover
}

func newOwnSite(t *testing.T) ownSite {
	c, dir := emptySite(t, core.ModeRestart, t.TempDir()), t.TempDir()
	c.node.Libvirt.Images.Own, c.node.Libvirt.Log = c.node.DiskDir, c.node.Log
	c.OpenBase = func(context.Context, storage.Base, time.Duration) (BaseReader, error) {
		return emptyBase{size: 64 * unit}, nil
	}
	path, template := filepath.Join(dir, "g1.qcow2"), filepath.Join(dir, "template.raw")
	f, err := os.Create(path)
	must(t, err)
	w, err := qcow2.NewWriter(f, 64*unit, "template.raw")
	must(t, err)
	must(t, errors.Join(w.Close(), f.Close(), os.WriteFile(template, make([]byte, 512), 0o600)))

	xml := func(source string) string {
		return fmt.Sprintf(`<domain><name>g1</name><uuid>u</uuid><devices><disk type="file" device="disk">`+
			`<source file="%s"/><target dev="vda"/></disk></devices></domain>`, source)
	}
	domain, err := guestxml.Parse(xml(path))
	must(t, err)
	own := image.Image{Path: path, Format: "qcow2"}
	c.node.RecordOwn(t.Context(), virt.Info{Name: "g1", UUID: "u", Domain: domain}, []image.Disk{{Target: "vda", Image: own}})

	move := handoverOf(t, path)
	move.Images["vda"] = own
	must(t, errors.Join(c.node.HandoverOf("u").Store(move), c.node.SetAside(t.Context(), "g1", "u", xml("/copies/1/vda.raw"))))
	return ownSite{c, path + ".hamgr-base", template, move}
}

func wantForm(t *testing.T, r *replica, name string, resync protocol.Resync) {
	t.Helper()
	if got := filepath.Base(r.disks.Path(0)); got != name || r.resync != resync {
		t.Errorf("got a %s resync into %s, want a %s resync into %s", r.resync, got, resync, name)
	}
}

func TestFormOfTheReplicaOnTheHostWithTheImage(t *testing.T) {
	const overlay, raw = "vda.own.qcow2", "vda.raw"
	for name, test := range map[string]struct {
		prepare  func(ownSite) error
		noBitmap bool
		blocks   uint64
		want     string
		resync   protocol.Resync
	}{
		"a planned move":     {blocks: 64, want: overlay, resync: protocol.ResyncBitmap},
		"a failover":         {blocks: 64, noBitmap: true, want: overlay, resync: protocol.ResyncChecksum},
		"the disk has grown": {blocks: 65, want: overlay, resync: protocol.ResyncChecksum},
		"the disk is smaller": {
			blocks: 63, want: raw, resync: protocol.ResyncFull,
			prepare: func(c ownSite) error { return c.node.HandoverOf("u").Remove() },
		},
		"the image is gone": {
			blocks: 64, want: raw, resync: protocol.ResyncFull, prepare: func(c ownSite) error { return os.Remove(c.aside) },
		},
		"it was changed before it was set aside": {
			blocks: 64, want: overlay, resync: protocol.ResyncChecksum, prepare: func(c ownSite) error {
				c.move.Files[0].Changed--
				return c.node.HandoverOf("u").Store(c.move)
			},
		},
		"it was changed afterwards, and got its time back": {
			blocks: 64, want: overlay, resync: protocol.ResyncChecksum, prepare: func(c ownSite) error {
				modified := time.Unix(0, c.move.Files[0].Modified)
				var renamed, now unix.Stat_t
				must(t, unix.Stat(c.aside, &renamed))
				check.Until(t, "the ctime has advanced", func() bool { // It can be as coarse as a clock tick.
					must(t, errors.Join(os.Chtimes(c.aside, time.Time{}, modified), unix.Stat(c.aside, &now)))
					return now.Ctim.Nano() > renamed.Ctim.Nano()
				})
				return nil
			},
		},
		"it is a device that was not set aside at the move": {
			blocks: 64, want: overlay, resync: protocol.ResyncChecksum, prepare: func(c ownSite) error {
				c.move.Files[0].Device = true
				return c.node.HandoverOf("u").Store(c.move)
			},
		},
	} {
		t.Run(name, func(t *testing.T) {
			c := newOwnSite(t)
			if test.prepare != nil {
				must(t, test.prepare(c))
			}
			known := []wire.Moment{c.move.Moment()}
			if test.noBitmap {
				known = nil
			}
			wantForm(t, c.openSession("b", vda(test.blocks, 1), known...), test.want, test.resync)
		})
	}
}

func TestGuestIsStartedWithTheBaseBelowItsOverlay(t *testing.T) {
	c := newOwnSite(t)
	r := c.openSession("b", vda(64, 1), c.move.Moment())
	if got, want := specOf(r.hello, r.disks).Under["vda"], (image.Image{Path: c.aside, Format: "qcow2"}); got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

func TestReplicaIsUnusableWhileItsTemplateDiffers(t *testing.T) {
	c := newOwnSite(t)
	r := c.openSession("b", vda(64, 1), c.move.Moment())
	before, err := os.Stat(c.template)
	must(t, errors.Join(err, os.WriteFile(c.template, bytes.Repeat([]byte{1}, 512), 0o600)))

	for _, later := range []time.Duration{time.Minute, 0} {
		must(t, os.Chtimes(c.template, time.Time{}, before.ModTime().Add(later)))
		copies, err := c.copiesOf(g1)
		must(t, err)
		if got := copies[0].Bootable(); got != (later == 0) {
			t.Errorf("modified %v later: got bootable = %t (%s)", later, got, copies[0].Problem)
		}
		if later == 0 {
			break
		}
		if _, err := (&restore{replica: r}).Restore(core.Protection{}); !errors.Is(err, node.ErrBaseLost) {
			t.Errorf("got %v from a failover, want ErrBaseLost", err)
		}
	}
}

func TestBaseThatQEMUCannotOpenIsLeft(t *testing.T) {
	for text, want := range map[string]string{
		"Could not open '%[1]s': Permission denied": "vda.raw",
		"Could not open '%[2]s': Permission denied": "vda.raw",
		"Could not open '%[3]s': Permission denied": "vda.raw",
		"no memory%.0s%.0s%.0s":                     "vda.own.qcow2",
	} {
		c := newOwnSite(t)
		r := c.openSession("b", vda(64, 1), c.move.Moment())
		r.noteRefusedBases(fmt.Errorf(text, c.aside, c.template, strings.TrimSuffix(c.aside, ".hamgr-base")))
		c.endSession(r)
		if r = c.openSession("c", vda(64, 1), c.move.Moment()); filepath.Base(r.disks.Path(0)) != want {
			t.Errorf("after %q: got %s, want %s", text, r.disks.Path(0), want)
		}
	}
}

func TestBaseWithoutARecordIsNotBlamedForEveryError(t *testing.T) {
	c := newOwnSite(t)
	r, base := c.afterTheMove(), c.base()
	must(t, os.Remove(c.ownRecord()))
	if r.namesBase(errors.New("no memory"), base) {
		t.Error("got an error that names the base, want none")
	}
}

func TestNoRawCopyIsBegunWhileTheImageIsBeingRepaired(t *testing.T) {
	hello := wire.Hello{Domain: "g1", UUID: "u", DomainXML: guestXML, Disks: vda(64, 1)}
	for name, open := range map[string]func(*Host) error{
		"a session": func(h *Host) error { return newReplica(h, hello).openDisks() },
		"a seed":    func(h *Host) error { _, _, err := h.openCopy(hello); return err },
	} {
		t.Run(name, func(t *testing.T) {
			c := newOwnSite(t)
			c.stallRepair()
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			c.ctx = ctx
			result := make(chan error, 1)
			go func() { check.Send(t, result, open(c.Host), "the result") }()
			check.Until(t, "it waits for the repair", func() bool {
				stacks := make([]byte, 1<<20)
				return bytes.Contains(stacks[:runtime.Stack(stacks, true)], []byte("image.Own.repair("))
			})
			cancel()
			if err := check.Receive(t, result, "the result"); !errors.Is(err, image.ErrRepairing) {
				t.Errorf("got %v, want %v", err, image.ErrRepairing)
			}
		})
	}
}

// stallRepair begins a repair of the image that lasts until the test ends, because it reads its record from a pipe.
func (c ownSite) stallRepair() {
	o, pipe := c.own(), filepath.Join(filepath.Dir(c.ownRecord()), "stalled")
	o.Repairing = true
	must(c.t, durable.Record[image.OwnRecord](c.ownRecord()).Store(image.OwnRecord{Guest: "g1", Images: []image.Own{o}}))
	must(c.t, unix.Mkfifo(pipe, 0o600))
	writer, err := os.OpenFile(pipe, os.O_RDWR, 0)
	must(c.t, err)
	c.t.Cleanup(func() { must(c.t, errors.Join(os.Remove(pipe), writer.Close())) })

	gaveUp, cancel := context.WithCancel(c.t.Context())
	cancel()
	_ = o.Prepare(gaveUp, c.node.Libvirt, "stalled") // The repair outlasts its caller.
}

func TestAdmissionCountsNoSpaceForAnOverlay(t *testing.T) {
	c, disks := newOwnSite(t), []image.Disk{{Target: "vda", Allocated: 7}, {Target: "vdb", Allocated: 9}}
	for _, want := range []uint64{0, 7} {
		if got := c.node.AsReplica(t.Context(), "g1", "u", disks); got[0].Allocated != want || got[1].Allocated != 9 {
			t.Errorf("got %+v, want %d bytes for vda and 9 for vdb", got, want)
		}
		must(t, os.RemoveAll(c.aside))
	}
}

func TestSizeOfAReplicaIncludesItsBase(t *testing.T) {
	c := newOwnSite(t)
	disks := vda(64, 60)
	if got := c.openSession("b", disks, c.move.Moment()).size(); got < disks[0].Allocated {
		t.Errorf("got %d bytes, want at least %d", got, disks[0].Allocated)
	}
}
