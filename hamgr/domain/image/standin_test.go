package image

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"libvirt.org/go/libvirt"

	"github.com/hamgr/hamgr/hamgr/domain/virt"
)

// allowStandIns lets libvirt's test driver start stand-ins, which then are not paused.
func allowStandIns(t *testing.T) {
	flags := standInFlags
	standInFlags = 0
	t.Cleanup(func() { standInFlags = flags })
}

func countStandIns(t *testing.T, h *virt.Host) (n int) {
	all, err := h.List(t.Context())
	must(t, err)
	for name := range all {
		if virt.StandsInFor(name) != "" {
			n++
		}
	}
	return n
}

func TestStandInHasOnlyOneDiskAndCannotBootIt(t *testing.T) {
	if standInFlags&libvirt.DOMAIN_START_PAUSED == 0 || standInFlags&libvirt.DOMAIN_START_AUTODESTROY == 0 {
		t.Errorf("got the flags %d, want a paused domain that ends with this process", standInFlags)
	}
	guest := domainFromXML(t, `<os><type machine='q35'>hvm</type><kernel>/k</kernel></os><seclabel model='dac'/><devices>
		<emulator>/qemu</emulator><interface type='user'/>`+fileDisk("vdb", "/other")+`
		<disk type='file'><driver type='qcow2' cache='none' iothread='2'/><source file='/a'/><auth username='u'/>
		<encryption format='luks'/><backingStore/><target dev='sda' bus='sata'/><boot order='1'/></disk></devices>`)
	s := standIn{guest: virt.Info{Domain: guest}, name: "n", target: "sda"}
	d, err := s.definition()
	if want := `<test xmlns="urn:hamgr:test:1" state="waiting" guest="` + guest.Name + `"/>`; err == nil &&
		d.Metadata.XML != want {
		t.Errorf("got the metadata %s, want %s for hooks", d.Metadata.XML, want)
	}
	must(t, err)
	text, err := d.Marshal()
	must(t, err)
	for part, want := range map[string]bool{
		`file="/a"`: true, `type="qcow2" cache="none"`: true, "<auth": true, "luks": true, "<backingStore": true, "/qemu": true,
		"dac": true, "q35": true, `dev="sda" bus="virtio"`: true, `dev="sdb" bus="scsi"`: true,
		"/other": false, "iothread": false, "<kernel": false, "<interface": false,
	} {
		if strings.Contains(text, part) != want {
			t.Errorf("got %s, want %s in it: %t", text, part, want)
		}
	}
	if disks := d.Devices.Disks; disks[0].Boot != nil || disks[1].Boot == nil || disks[1].Source != nil {
		t.Errorf("got %s, want only an empty drive to boot from", text)
	}
	guest.Devices.Disks[1].Driver.Cache = "unsafe"
	if d, err = s.definition(); err != nil || d.Devices.Disks[0].Driver.Cache != "writeback" {
		t.Errorf("got %v, or a cache mode that ignores flushes", err)
	}
	s.target = "vdc"
	_, err = s.definition()
	wantError(t, err, "no writable disk vdc")
}

func TestStandInLastsOnlyForItsWork(t *testing.T) {
	allowStandIns(t)
	h := moveHost(t)
	guest := startGuest(t, h, fileDisk("vda", "/a.raw"))
	run := func(work func(context.Context, *standIn) error) error {
		defer func() {
			if n := countStandIns(t, h); n > 0 {
				t.Errorf("got %d stand-ins afterwards", n)
			}
		}()
		return withStandIn(t.Context(), h, "mover", "vda", work)
	}
	wantError(t, run(func(context.Context, *standIn) error { return errCopy }), ErrStarted.Error())

	must(t, guest.Destroy())
	var last *standIn
	wantError(t, run(func(ctx context.Context, s *standIn) error {
		last = s
		_, held := s.handle.Load().GetName()
		must(t, errors.Join(held, RemoveStandIns(ctx, h), s.checkOff(ctx)))
		if countStandIns(t, h) != 1 || mergeLock(s.guest.UUID).TryAcquire(1) {
			t.Error("got no stand-in, or one for which a start would not wait")
		}
		return errCopy
	}), errCopy.Error())

	if last.handle.Load() != nil {
		t.Error("the stand-in's connection stays open")
	}

	must(t, last.create(t.Context())) // as after a crash of libvirt
	must(t, run(func(context.Context, *standIn) error { return nil }))
	must(t, errors.Join(last.create(t.Context()), RemoveStandIns(t.Context(), h)))
	if countStandIns(t, h) > 0 {
		t.Error("a stand-in has outlived its work")
	}

	wantError(t, run(func(ctx context.Context, _ *standIn) error {
		must(t, guest.Create())
		<-ctx.Done()
		return ctx.Err()
	}), ErrStarted.Error())
}

// fakeSize is a paused domain with one disk.
type fakeSize struct {
	restrainable
	bytes, flushed uint64
	err            error
}

func (f *fakeSize) GetBlockInfo(string, uint32) (*libvirt.DomainBlockInfo, error) {
	return &libvirt.DomainBlockInfo{Capacity: f.bytes}, nil
}

func (f *fakeSize) BlockResize(_ string, bytes uint64, _ libvirt.DomainBlockResizeFlags) error {
	f.bytes = bytes
	return f.err
}

func (*fakeSize) GetState() (libvirt.DomainState, int, error) { return libvirt.DOMAIN_PAUSED, 0, nil }

func (f *fakeSize) QemuMonitorCommand(string, libvirt.DomainQemuMonitorCommandFlags) (string, error) {
	f.flushed = f.bytes
	return "", nil
}

func TestStandInNeverShrinksADisk(t *testing.T) {
	f := &fakeSize{bytes: 1024}
	if must(t, errors.Join(growPaused(f, "vda", 2048), growPaused(f, "vda", 512))); f.bytes != 2048 || f.flushed != 2048 {
		t.Errorf("got %+v, want 2048 bytes, flushed", f)
	}
	f.err = errCopy
	wantError(t, growPaused(f, "vda", 4096), errCopy.Error())
}

func TestRelocationOfAStoppedGuest(t *testing.T) {
	allowStandIns(t)
	type job = func(*fakeMove, *libvirt.Domain) error
	for name, c := range map[string]struct {
		job
		err string
	}{
		"success":      {func(f *fakeMove, _ *libvirt.Domain) error { return f.pivot() }, ""},
		"failure":      {func(f *fakeMove, _ *libvirt.Domain) error { return f.fail() }, errCopy.Error()},
		"interruption": {func(f *fakeMove, _ *libvirt.Domain) error { return f.interrupt() }, "canceled"},
		"a late start": {func(f *fakeMove, d *libvirt.Domain) error { return errors.Join(f.pivot(), d.Create()) }, "was started"},
		"another disk": {func(f *fakeMove, _ *libvirt.Domain) error {
			text, _, err := f.host.ReadDefinition(f.Context(), "mover")
			return errors.Join(err, f.pivot(), f.host.Define(f.Context(), strings.Replace(text, "old.qcow2", "other.qcow2", 1)))
		}, "was replaced"},
	} {
		for _, kind := range []string{"file", "RBD"} {
			t.Run(name+" "+kind, func(t *testing.T) {
				f, old := newFakeMove(t, kind), writeImage(t, realTempDir(t)+"/old.qcow2")
				guest := startGuest(t, f.host, `<disk type='file'><driver type='qcow2'><metadata_cache><max_size>1024</max_size>
					</metadata_cache></driver><source file='`+old+`'/><backingStore/><target dev='vda'/></disk>`)
				must(t, guest.Destroy())
				_, err := CheckNewest(t.Context(), f.host, "mover", LastRun{}, "h1", false)
				must(t, err)

				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				f.stopDaemon, f.job = cancel, func(f *fakeMove) error { return c.job(f, guest) }
				standIns := 0
				err = relocateOff(ctx, f.host, "mover", f.move, func() { standIns = countStandIns(t, f.host) },
					func(*standIn) guestDisk { return f })
				wantError(t, err, c.err)

				text, _, err := f.host.ReadDefinition(t.Context(), "mover")
				must(t, err)
				record, err := loadRecord(recordPath(f.host, "mover"))
				must(t, err)
				want, outcome := Image{Path: f.move.To, Format: "raw"}, kept
				if c.err != "" {
					want, outcome = Image{Path: old, Format: "qcow2"}, deleted
				}
				f.want(outcome)
				if switched := c.err == ""; record.Disks["vda"] != want || strings.Contains(text, "qcow2") == switched ||
					strings.Contains(text, "metadata_cache") == switched || (standIns == 1) != switched {
					t.Errorf("got %+v, %d stand-ins at the switch and %s, want %+v", record.Disks, standIns, text, want)
				}
			})
		}
	}
}

func TestCopyOfAStandInIsDeletedAfterACrash(t *testing.T) {
	f := newFakeMove(t, "RBD")
	r := relocation{host: f.host, guest: "mover", move: f.move, disk: f, off: true}
	_, err := r.prepare(t.Context())
	must(t, err)
	f.now.run = ""
	must(t, removeAbandoned(t.Context(), f.host, func(string) bool { return false }, func(claim) guestDisk { return f }))
	f.want(deleted)
}

func TestMergeOfAStoppedGuest(t *testing.T) {
	allowStandIns(t)
	for want, commit := range map[string]func(*returnedGuest) error{
		"":              func(*returnedGuest) error { return nil },
		errCopy.Error(): func(*returnedGuest) error { return errCopy },
		"was started":   func(g *returnedGuest) error { return g.Create() },
	} {
		t.Run(want, func(t *testing.T) {
			g := newReturnedGuest(t)
			must(t, g.Destroy())
			wantError(t, withStandIn(t.Context(), g.host, "mover", "vda", func(ctx context.Context, s *standIn) error {
				return s.merge(ctx, func(o ownOverlay) error {
					return errors.Join(os.WriteFile(o.base, []byte("merged data"), 0o600), commit(g))
				})
			}), want)

			must(t, SettleBeforeStart(t.Context(), g.host, "mover", g.note.UUID))
			must(t, CheckBasesOf(t.Context(), g.host, "mover"))
			image := g.note.Overlay
			if want == "" {
				image = g.own.Path
			}
			if got := stateOfDisk(g.inspect().Domain, "vda").source; got != image || (lookFor(g.note.Overlay) == nil) != (want != "") {
				t.Errorf("got the disk %s and %v for its overlay, want %s", got, lookFor(g.note.Overlay), image)
			}
		})
	}
}

// interruptMerge merges a stopped guest's disk in part. It calls between after the first write to the image.
func (g *returnedGuest) interruptMerge(between func(*standIn)) (last *standIn) {
	t := g.t
	wantError(t, withStandIn(t.Context(), g.host, "mover", "vda", func(ctx context.Context, s *standIn) error {
		last = s
		return s.merge(ctx, func(o ownOverlay) error {
			must(t, os.WriteFile(o.base, []byte("merged"), 0o600))
			between(s)
			return errors.Join(os.WriteFile(o.base, []byte("merged further"), 0o600), errCopy)
		})
	}), errCopy.Error())
	return last
}

func TestCheckDuringAMergeDoesNotPreventTheStart(t *testing.T) {
	allowStandIns(t)
	for name, merge := range map[string]func(*returnedGuest){
		"in progress": func(g *returnedGuest) {
			g.interruptMerge(func(*standIn) { must(g.t, CheckBasesOf(g.t.Context(), g.host, "mover")) })
		},
		"in a stand-in that was left behind": func(g *returnedGuest) {
			ctx := g.t.Context()
			s := g.interruptMerge(func(*standIn) {})
			must(g.t, errors.Join(s.create(ctx), CheckBasesOf(ctx, g.host, "mover")))
			must(g.t, os.WriteFile(g.own.Aside, []byte("merged further still"), 0o600))
		},
	} {
		t.Run(name, func(t *testing.T) {
			g := newReturnedGuest(t)
			must(t, g.Destroy())
			merge(g)
			must(t, SettleBeforeStart(t.Context(), g.host, "mover", g.note.UUID))
			if countStandIns(t, g.host) > 0 {
				t.Error("a stand-in still locks the disk")
			}
			must(t, CheckBasesOf(t.Context(), g.host, "mover"))

			must(t, os.WriteFile(g.own.Aside, []byte("other"), 0o600))
			wantError(t, CheckBasesOf(t.Context(), g.host, "mover"), "has changed below")
		})
	}
}

// A guest that libvirt starts from an overlay would lose its writes when that merge is completed.
func TestStoppedGuestLeavesItsOverlayBeforeTheMergeCounts(t *testing.T) {
	allowStandIns(t)
	g := newReturnedGuest(t)
	must(t, g.Destroy())
	record := filepath.Join(g.host.Images.Own, "own")
	err := withStandIn(t.Context(), g.host, "mover", "vda", func(ctx context.Context, s *standIn) error {
		return s.merge(ctx, func(ownOverlay) error { // The image cannot get its name back.
			return errors.Join(os.Rename(record, record+".away"), os.WriteFile(record, nil, 0o600))
		})
	})
	wantError(t, err, "end the merge")
	if got := stateOfDisk(g.inspect().Domain, "vda").source; got != g.own.Aside {
		t.Errorf("got the disk %s, want %s", got, g.own.Aside)
	}

	must(t, errors.Join(os.Remove(record), os.Rename(record+".away", record), SettleMerges(t.Context(), g.host)))
	if got := stateOfDisk(g.inspect().Domain, "vda").source; got != g.own.Path || lookFor(g.note.Overlay) == nil {
		t.Errorf("got the disk %s, want %s and no overlay", got, g.own.Path)
	}
}
