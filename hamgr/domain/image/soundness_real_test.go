package image

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/domain/blockjob/blockjobtest"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/qmp"
	"github.com/hamgr/hamgr/storage"
	"github.com/hamgr/hamgr/test/check"
	"github.com/hamgr/hamgr/test/qemuimg"
)

// crashingGuest has a disk that qemu-img has made, and a real QEMU beside the domain of libvirt's test driver. Each write
// also goes to the raw file of its twin.
type crashingGuest struct {
	leftGuest
	dir, emulator, top string
	process            *qmp.Process
	monitor            *qmp.Client
}

func newCrashingGuest(t *testing.T, script string) *crashingGuest {
	g := &crashingGuest{dir: realTempDir(t), emulator: t.TempDir() + "/qemu"}
	command := strings.Join(blockjobtest.Newest.Command(t), " ")
	must(t, os.WriteFile(g.emulator, []byte("#!/bin/sh\nexec "+command+` "$@"`), 0o700))
	replaceForTest(t, &findEmulator, func(*virt.Host, context.Context, bool) (string, error) { return g.emulator, nil })
	replaceForTest(t, &monitorOf, func(guestHost, string) *qmp.Client { return g.monitor })

	g.top = qemuimg.Create(t, g.dir, script+"; qemu-img convert -O raw disk.qcow2 twin.raw")
	g.leftGuest = leftGuest{T: t, h: moveHost(t), path: g.top}
	g.domain = startGuest(t, g.h, strings.Replace(fileDisk("vda", g.top), "<source", "<driver type='qcow2'/><alias name='ua-vda'/><source", 1))
	g.uuid = g.replicate(Disk{Target: "vda", Size: qemuimg.Size, Image: Image{Path: g.top, Format: "qcow2"}})
	must(t, g.domain.Destroy())
	return g
}

func (g *crashingGuest) inspect() virt.Info {
	i, err := g.h.Inspect(g.Context(), "mover")
	must(g.T, err)
	return i
}

// boot starts QEMU as libvirt does, with the images below the top one open only for reading.
func (g *crashingGuest) boot() {
	p, err := qmp.StartProcess(g.Context(), strings.Fields(g.emulator+` -machine pc -accel tcg,tb-size=1 -m 2 -S -nodefaults -display none
		-blockdev qcow2,node-name=top,file.driver=file,file.filename=`+g.top+` -device virtio-blk-pci,id=ua-vda,drive=top`))
	must(g.T, err)
	g.Cleanup(p.Stop)
	socket, err := qmp.NewSocket(g.Context(), p.Monitor)
	must(g.T, errors.Join(err, g.domain.Create()))
	g.process, g.monitor = p, qmp.New(socket)
}

func (g *crashingGuest) kill() {
	g.process.Stop()
	must(g.T, g.domain.Destroy())
}

func (g *crashingGuest) execute(command string, args qemuOptions) {
	g.Helper()
	must(g.T, g.monitor.Execute(g.Context(), command, args, nil))
}

func (g *crashingGuest) request(request string) {
	g.execute("human-monitor-command", qemuOptions{"command-line": `qemu-io -d ua-vda/virtio-backend "` + request + `"`})
}

func (g *crashingGuest) write(pattern int, offset, length string) {
	request := fmt.Sprint("write -q -P ", pattern, " ", offset, " ", length)
	g.request(request)
	g.request("flush")
	qemuimg.Run(g.T, g.dir, "qemu-io -f raw -c '"+request+"' twin.raw")
}

// crashAndLeave kills the guest after it has allocated clusters, and sets its image aside.
func (g *crashingGuest) crashAndLeave() {
	g.boot()
	g.write(1, "100k", "4M")
	g.kill()
	must(g.T, g.setAside())
}

// putOverlay gives the guest the disk on which it would return.
func (g *crashingGuest) putOverlay() {
	g.top = filepath.Join(g.h.Images.Own, "mover."+g.uuid, "2", storage.OwnOverlayName("vda"))
	must(g.T, errors.Join(os.MkdirAll(filepath.Dir(g.top), 0o700), storage.Record(filepath.Dir(g.top), filepath.Base(g.top))))
	qemuimg.Run(g.T, g.dir, "qemu-img create -q -f qcow2 -F qcow2 -b "+g.own().Aside+" "+g.top)
	must(g.T, storage.RecordBase(g.top, storage.BaseRecord{BaseVersion: g.own().Version}))
	(&returnedGuest{t: g.T, host: g.h}).define(g.top, "qcow2")
}

// start is hamgr start.
func (g *crashingGuest) start() {
	g.Helper()
	must(g.T, errors.Join(SettleBeforeStart(g.Context(), g.h, "mover", g.uuid), CheckBasesOf(g.Context(), g.h, "mover")))
	g.boot()
}

var errCrashed = errors.New("the host has crashed")

// merge lets QEMU commit the overlay. If it is to crash, it is killed when it has copied and flushed a part.
func (g *crashingGuest) merge(crashes bool) error {
	overlays, err := ownOverlays(g.Context(), g.h, g.inspect())
	if err = cmp.Or(err, overlays[0].checkSound(g.Context(), g.h, g.uuid, "mover")); err != nil {
		return err
	}
	job := func() (state struct {
		Offset uint64
		Ready  bool
	}) {
		must(g.T, g.monitor.Execute(g.Context(), "query-block-jobs", nil, &[]any{&state}))
		return state
	}
	r := Return{Guest: "mover", UUID: g.uuid, Commit: func(_ string, beforePivot func() error, afterPivot func()) error {
		var chain []struct {
			Backing struct {
				Node string `json:"node-name"`
			}
		}
		must(g.T, g.monitor.Execute(g.Context(), "query-blockstats", nil, &chain))
		g.execute("block-commit", qemuOptions{"job-id": "merge", "device": "top", "base-node": chain[0].Backing.Node})
		check.Until(g.T, "the merge is ready", func() bool { return job().Ready })
		if crashes {
			g.execute("stop", qemuOptions{}) // It flushes the image.
			g.kill()
			return errCrashed
		}
		must(g.T, beforePivot())
		g.execute("job-complete", qemuOptions{"id": "merge"})
		check.Until(g.T, "the merge has ended", func() bool { return !job().Ready })
		(&returnedGuest{t: g.T, host: g.h}).define(g.own().Location(), "qcow2")
		afterPivot()
		return nil
	}}
	return r.merge(g.Context(), g.h, overlays[0], time.Time{})
}

// wantTwin closes the image, and lets qemu-img judge it.
func (g *crashingGuest) wantTwin() {
	g.Helper()
	_ = g.monitor.Execute(g.Context(), "quit", nil, nil) // QEMU may exit before it replies.
	check.Receive(g.T, g.process.Ctx.Done(), "QEMU exits")
	must(g.T, errors.Join(g.domain.Destroy(), SettleMerges(g.Context(), g.h), g.reclaim()))
	if found := qemuimg.Errors(g.T, g.path); found != "" {
		g.Errorf("qemu-img check says: %s", found)
	}
	qemuimg.Run(g.T, g.dir, "qemu-img compare -f qcow2 -F raw disk.qcow2 twin.raw")
}

func TestRealCrashesDamageNoImage(t *testing.T) {
	for name, script := range qemuimg.Kinds {
		t.Run(name, func(t *testing.T) {
			g := newCrashingGuest(t, script)
			snapshots := qemuimg.Run(t, g.dir, "qemu-img snapshot -l disk.qcow2")
			g.crashAndLeave()
			must(t, ExamineOwn(t.Context(), g.h, g.uuid))
			if o := g.own(); !o.Checked || qemuimg.Errors(t, o.Aside) != "" {
				t.Fatalf("got %+v and %q, want a sound image", o, qemuimg.Errors(t, o.Aside))
			}

			g.putOverlay()
			g.start()
			g.write(2, "6M", "3M")
			wantError(t, g.merge(true), errCrashed.Error())

			g.start()
			g.write(3, "11M", "3M")
			g.write(4, "4k", "4k")
			must(t, g.merge(false))
			g.wantTwin()
			if got := qemuimg.Run(t, g.dir, "qemu-img snapshot -l disk.qcow2"); got != snapshots {
				t.Errorf("got the snapshots %q, want %q", got, snapshots)
			}
		})
	}
}

// The previous release set images aside as they were, and virsh start repairs nothing.
func TestRealQEMUThatHasOpenedADirtyImageNeverMerges(t *testing.T) {
	g := newCrashingGuest(t, qemuimg.Kinds["lazy"])
	g.crashAndLeave()
	g.putOverlay()
	must(t, ExamineOwn(t.Context(), g.h, g.uuid))
	g.boot()
	g.write(2, "6M", "3M")
	wantError(t, g.merge(false), "hamgr stop mover")
	wantError(t, g.own().Prepare(t.Context(), g.h, g.uuid), ErrImageInUse.Error())
	wantError(t, BeginMerge(t.Context(), g.h, g.uuid, "vda"), errNotClosed.Error())

	t.Log("The file looks closed and checked, but QEMU has read it before.")
	changeRecordedImage(t, g.h, g.uuid, func(o *Own) { o.Checked = true })
	wantError(t, g.merge(false), errNotClosed.Error())
	changeRecordedImage(t, g.h, g.uuid, func(o *Own) { o.Checked = false })

	g.kill()
	stamp := g.own().Stamp
	g.start()
	if above, err := OverlaysOn(t.Context(), g.h, g.uuid, g.own()); len(above) != 1 || g.own().Stamp != stamp {
		t.Errorf("got the overlays %q and %v, want the repair to keep the overlay and its replica valid", above, err)
	}
	must(t, g.merge(false))
	g.wantTwin()
}

// QEMU marks an image as closed after a merge, even if it has never repaired it.
func TestRealImageWithWrongCountsIsNoBase(t *testing.T) {
	g := newCrashingGuest(t, qemuimg.Kinds["lazy"])
	g.boot()
	g.write(1, "0", "4M")
	g.kill()
	qemuimg.Run(t, g.dir, `printf '\0' | dd of=disk.qcow2 bs=1 seek=79 conv=notrunc`)
	must(t, g.setAside())
	g.putOverlay()
	g.start()

	wantError(t, g.merge(false), "more references than its count")
	wantError(t, g.own().Prepare(t.Context(), g.h, g.uuid), "is damaged")
	wantError(t, BeginMerge(t.Context(), g.h, g.uuid, "vda"), "is damaged")
	_, err := PlanReturn(t.Context(), g.h, g.inspect())
	wantError(t, err, "is damaged")
	must(t, ExamineOwn(t.Context(), g.h, g.uuid))
}

// QEMU marks an image as corrupt when a write is about to land on its tables. It then neither closes nor repairs it.
func TestRealImageThatIsDirtyAndMarkedCorruptIsDamaged(t *testing.T) {
	bothWays(t, "below an overlay", func(t *testing.T, below bool) {
		g := newCrashingGuest(t, qemuimg.Kinds["lazy"])
		g.boot()
		g.write(1, "0", "4M")
		g.kill()
		qemuimg.Run(t, g.dir, `printf '\3' | dd of=disk.qcow2 bs=1 seek=79 conv=notrunc`)
		must(t, g.setAside())
		if below {
			g.putOverlay()
		}

		wantError(t, ExamineOwn(t.Context(), g.h, g.uuid), "is damaged")
		wantError(t, g.own().Damaged(), "marked it as corrupt")
	})
}

func TestRealRepairSurvivesFailures(t *testing.T) {
	g := newCrashingGuest(t, qemuimg.Kinds["lazy"])
	g.crashAndLeave()
	working := g.emulator
	g.emulator = "/bin/false"
	wantError(t, g.own().Prepare(t.Context(), g.h, g.uuid), "repair "+g.own().Aside)
	if o := g.own(); o.Repairing || o.Checked || o.Damage != "" {
		t.Errorf("got %+v, want an image about which nothing is known", o)
	}

	t.Log("The daemon dies after QEMU has repaired the image.")
	g.emulator = working
	g.putOverlay()
	must(t, editImage(t.Context(), g.h, g.uuid, "vda", func(e *ownEdit, o *Own) error { return e.beginRepair(t.Context(), o) }))
	must(t, errors.Join(repairImage(t.Context(), g.h, g.own().Aside), CheckBasesOf(t.Context(), g.h, "mover")))
	wantError(t, BeginMerge(t.Context(), g.h, g.uuid, "vda"), errNotClosed.Error())
	must(t, errors.Join(ExamineOwn(t.Context(), g.h, g.uuid), CheckBasesOf(t.Context(), g.h, "mover")))
	if o := g.own(); o.Repairing || !o.Checked {
		t.Errorf("got %+v, want a sound image", o)
	}

	qemuimg.Run(t, g.dir, "qemu-io -c 'write 0 4k' "+g.own().Aside)
	if err := CheckBasesOf(t.Context(), g.h, "mover"); !isBaseChanged(err) {
		t.Errorf("got %v, want a later change to count", err)
	}
}

// A crash during the merge that follows hamgr unprotect leaves a shared image dirty.
func TestRealSharedImageIsRepairedWhileItsGuestIsOff(t *testing.T) {
	g := newCrashingGuest(t, qemuimg.Kinds["lazy"])
	g.boot()
	g.write(1, "0", "4M")
	g.kill()
	g.top = filepath.Join(g.h.Images.Own, overlayName("vda"))
	qemuimg.Run(t, g.dir, "qemu-img create -q -f qcow2 -F qcow2 -b "+g.path+" "+g.top)
	(&returnedGuest{t: t, host: g.h}).define(g.top, "qcow2")
	must(t, CheckBasesOf(t.Context(), g.h, "mover"))

	disk := Disk{Target: "vda", Image: Image{Path: g.top}, Backing: &Image{Path: g.path, Format: "qcow2"}}
	g.boot()
	_, err := mergeShared(t.Context(), g.h, "mover", g.uuid, []Disk{disk}, func() {})
	wantError(t, err, errNotClosed.Error())

	g.kill()
	_, err = MergeOverlays(t.Context(), g.h, "mover", g.uuid, func() {})
	must(t, errors.Join(err, CheckBasesOf(t.Context(), g.h, "mover")))
	g.boot()
	must(t, checkSharedBase(t.Context(), g.h, "mover", disk))

	qemuimg.Run(t, g.dir, `printf '\2' | dd of=disk.qcow2 bs=1 seek=79 conv=notrunc`)
	wantError(t, checkSharedBase(t.Context(), g.h, "mover", disk), "marked it as corrupt")
}
