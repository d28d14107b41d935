package diskmirror

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"libvirt.org/go/libvirt"
	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/cluster/clustertest"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/hamgr/hosts"
	"github.com/hamgr/hamgr/storage"
	"github.com/hamgr/hamgr/storage/qcow2"
	"github.com/hamgr/hamgr/test/check"
)

const homeUUID = "699f9ef2-133d-48f6-abb1-be1f57c88a07"

// home is the host h1, which has the image of a guest that runs on h2. It is also the guest's cluster.
type home struct {
	*Tracker
	clustertest.Stub
	t       *testing.T
	guest   core.Protection
	path    string
	logged  strings.Builder
	silence error // of h2
}

func (h *home) State() core.State {
	h.Current.Protections = map[string]core.Protection{"homed": h.guest}
	return h.Current
}

func homeXML(path, format string) string {
	return fmt.Sprintf(`<domain type="test"><name>homed</name><uuid>%s</uuid><memory>65536</memory><os><type>hvm</type></os>`+
		`<devices><disk type="file" device="disk"><driver type="%s"/><source file="%s"/><target dev="vda"/></disk></devices></domain>`,
		homeUUID, format, path)
}

func newHome(t *testing.T) *home {
	h := &home{t: t, path: t.TempDir() + "/homed.raw"}
	h.Current.Nodes = map[string]core.Node{}
	h.guest.Domain, h.guest.UUID, h.guest.Primary, h.guest.Phase = "homed", homeUUID, "h2", core.Solo
	n := node.New(node.Config{Name: "h1", RunDir: t.TempDir(), DataDir: t.TempDir(), Log: slog.New(slog.DiscardHandler)}, h)
	n.HasReplica = func(string) bool { return false }
	n.Host = func(core.Node) hosts.Host {
		return hosts.Host{Definition: func(context.Context, string) (string, error) { return homeXML("/4/vda.raw", "raw"), h.silence }}
	}
	var err error
	n.Libvirt, err = virt.Open(t.Context(), "test:///default")
	check.Must(t, err)
	t.Cleanup(func() { n.Libvirt.Close() })
	n.Libvirt.Images.Own, n.Libvirt.Log = t.TempDir(), n.Log
	h.Tracker = NewTracker(n, "homed", slog.New(slog.NewTextHandler(&h.logged, nil)))

	domain, err := guestxml.Parse(homeXML(h.path, "raw"))
	check.Must(t, errors.Join(err, os.WriteFile(h.path, make([]byte, 512), 0o600)))
	n.RecordOwn(t.Context(), virt.Info{Name: "homed", UUID: homeUUID, Domain: domain},
		[]image.Disk{{Target: "vda", Image: image.Image{Path: h.path, Format: "raw"}}})
	return h
}

// comeBack starts the guest on an overlay over its image. libvirt's test driver has no block jobs, so a merge fails.
func (h *home) comeBack() virt.Info {
	ctx, host := h.t.Context(), h.node.Libvirt
	overlay := filepath.Join(host.Images.Own, "homed."+homeUUID, "6", storage.OwnOverlayName("vda"))
	header := qcow2.Header{BackingFile: h.path + ".hamgr-base", BackingFormat: "raw"}.Bytes()
	check.Must(h.t, errors.Join(
		h.node.SetAside(ctx, "homed", homeUUID, homeXML("/4/vda.raw", "raw")), os.MkdirAll(filepath.Dir(overlay), 0o700),
		os.WriteFile(overlay, append(header, make([]byte, 512)...), 0o600),
		host.Define(ctx, homeXML(overlay, "qcow2")), host.StartDomain(ctx, "homed", 0, nil)))
	h.t.Cleanup(func() {
		check.Must(h.t, host.WithDomain(context.WithoutCancel(ctx), "homed", "remove", func(d *libvirt.Domain) error {
			_ = d.Destroy() // It may be off.
			return d.Undefine()
		}))
	})
	h.guest.Primary = "h1"
	info, err := host.Inspect(ctx, "homed")
	check.Must(h.t, err)
	info.PID = 7
	return info
}

func TestWhenAGuestThatHasReturnedIsMerged(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*home, *virt.Info)
		tried  bool
		want   string // in the log
	}{
		"it has arrived": {func(h *home, _ *virt.Info) { estimateAs(h.t, 0) }, true, "stays on its overlays"},
		"it has stopped since": {
			func(h *home, _ *virt.Info) {
				estimateAs(h.t, 0)
				check.Must(t, h.node.Libvirt.Destroy(t.Context(), "homed"))
			}, true, "own images again",
		},
		"its overlay is on another image": {func(h *home, _ *virt.Info) {
			estimateAs(h.t, 0)
			estimateReturn = func(context.Context, *virt.Host, virt.Info) (int, time.Duration, error) { return 0, 0, nil }
		}, false, "not on top of its own images"},
		"it has no overlay":         {func(_ *home, i *virt.Info) { i.Domain.Devices.Disks = nil }, false, ""},
		"its overlay is missing":    {func(_ *home, i *virt.Info) { check.Must(t, os.Remove(image.FilesByTarget(i.Domain)["vda"])) }, false, "no such file"},
		"its host is being emptied": {func(h *home, _ *virt.Info) { h.Current.Nodes["h1"] = core.Node{Leaving: true} }, false, ""},
	} {
		t.Run(name, func(t *testing.T) {
			h := newHome(t)
			info := h.comeBack()
			h.guest.MovedFrom = "h2"
			c.change(h, &info)
			tried, log := h.ReturnToOwnImages(t.Context(), h.guest, info), h.logged.String()
			if tried != c.tried || !strings.Contains(log, c.want) || strings.Count(log, "\n") != min(len(c.want), 1) {
				t.Errorf("got tried = %t and the log %q, want %t and %q", tried, log, c.tried, c.want)
			}
			if len(h.node.Merges) > 0 {
				t.Error("got a guest that keeps its turn, want the next one to be able to merge")
			}
		})
	}
}

func estimateAs(t *testing.T, took time.Duration) {
	before := estimateReturn
	t.Cleanup(func() { estimateReturn = before })
	estimateReturn = func(context.Context, *virt.Host, virt.Info) (int, time.Duration, error) { return 1, took, nil }
}

// failMerges makes each merge fail, whatever its estimate. It returns the limits of those that have begun.
func failMerges(t *testing.T, estimate time.Duration) *[]time.Duration {
	estimateAs(t, estimate)
	before, limits := runReturn, new([]time.Duration)
	t.Cleanup(func() { runReturn = before })
	runReturn = func(r image.Return, _ context.Context, _ *virt.Host) error {
		*limits = append(*limits, r.Limit)
		return image.ErrTooLong
	}
	return limits
}

func TestHowLongAReplicaWaitsForAMerge(t *testing.T) {
	const s = time.Second
	busyFor := func(d time.Duration) func(*home) {
		return func(h *home) {
			h.node.Merges <- struct{}{}
			time.AfterFunc(d, func() { check.Receive(t, h.node.Merges, "the turn") })
		}
	}
	planned := func(h *home) { h.guest.MovedFrom = "h2" }
	for name, c := range map[string]struct {
		change       func(*home)
		took, waited time.Duration
		limits       []time.Duration
	}{
		"a short merge":                {func(*home) {}, 2 * s, 0, []time.Duration{3 * s}},
		"a longer one":                 {func(*home) {}, 3 * s, 0, nil},
		"after another guest":          {busyFor(s), s, s, []time.Duration{2 * s}},
		"too late after another guest": {busyFor(s), 2 * s, s, nil},
		"beside a long merge":          {busyFor(time.Minute), s, turnWait, nil},
		"before the flush":             {func(h *home) { h.guest.Unflushed.Host = "h1" }, s, 3*s - mergeOverhead, nil},
		"after a planned move":         {planned, 20 * s, 0, []time.Duration{30 * s}},
		"too long even for that":       {planned, 30 * s, 0, nil},
	} {
		t.Run(name, func(t *testing.T) {
			h, limits := newHome(t), failMerges(t, c.took)
			info := h.comeBack()
			synctest.Test(t, func(t *testing.T) {
				h.node.Merges = make(chan struct{}, 1)
				c.change(h)
				began := time.Now()
				for range 3 { // The sessions fail.
					h.ReturnToOwnImages(t.Context(), h.guest, info)
				}
				if waited := time.Since(began); waited != c.waited || !slices.Equal(*limits, c.limits) {
					t.Errorf("got a wait of %v and merges with the limits %v, want %v and %v", waited, *limits, c.waited, c.limits)
				}
				time.Sleep(time.Hour)
			})
		})
	}
}

func (h *home) setBackupStats(stats map[string]apiv1.Stats) {
	h.node.Host = func(core.Node) hosts.Host { return hosts.Host{Stats: func() map[string]apiv1.Stats { return stats }} }
}

// protectOnOverlay is comeBack for a guest that has had its short attempt, and is now protected by h3.
func (h *home) protectOnOverlay() virt.Info {
	h.comeBack()
	h.ClearProposed() // The host has reported its image.
	info, err := h.node.Libvirt.Inspect(h.t.Context(), "homed")
	check.Must(h.t, err)
	h.merges.short, h.merges.long = info.PID, -1 // libvirt's test driver has no PIDs.
	h.guest.Phase, h.guest.Backup = core.Protected, "h3"
	h.node.MayGiveUpReplica = func(context.Context, core.Protection) error { return nil }
	h.setBackupStats(map[string]apiv1.Stats{"homed": {}})
	return info
}

func (h *home) beginLateMerge() bool {
	return h.BeginLateMerge(h.t.Context(), func() bool { return true })
}

func TestReplicaIsGivenUpForOneMergeThatFits(t *testing.T) {
	backupIs := func(n core.Node) func(*home) { return func(h *home) { h.Current.Nodes["h3"] = n } }
	backupSays := func(stats map[string]apiv1.Stats) func(*home) { return func(h *home) { h.setBackupStats(stats) } }
	for name, change := range map[string]func(*home){
		"":                           func(*home) {},
		"it would take too long":     func(h *home) { estimateAs(h.t, time.Minute) },
		"it has no replica":          func(h *home) { h.guest.Phase = core.Syncing },
		"it is being moved":          func(h *home) { h.guest.Moving = true },
		"it is suspended":            func(h *home) { h.guest.Suspended = true },
		"another guest is merging":   func(h *home) { h.node.Merges <- struct{}{} },
		"its backup host is drained": backupIs(core.Node{Drained: true}),
		"the cluster is upgraded":    backupIs(core.Node{Version: "older"}),
		"it is being backed up":      backupSays(map[string]apiv1.Stats{"homed": {ReplicaInUse: true}}),
		"its backup host is silent":  backupSays(nil),
		"it would get no new replica": func(h *home) {
			h.node.MayGiveUpReplica = func(context.Context, core.Protection) error { return errors.ErrUnsupported }
		},
		"a namesake is protected":    func(h *home) { h.guest.UUID = "other" },
		"it has no overlay of hamgr": func(h *home) { h.node.Libvirt.Images.Own = h.t.TempDir() },
		"it has another session by now": func(h *home) {
			h.node.MayGiveUpReplica = func(context.Context, core.Protection) error { h.guest.Generation++; return nil }
		},
		"it is being moved by now": func(h *home) {
			h.node.MayGiveUpReplica = func(context.Context, core.Protection) error { h.guest.Moving = true; return nil }
		},
	} {
		t.Run(name, func(t *testing.T) {
			h, limits := newHome(t), failMerges(t, 20*time.Second)
			info := h.protectOnOverlay()
			change(h)

			if h.BeginLateMerge(t.Context(), func() bool { return false }) {
				t.Error("got a merge during a verification")
			}
			for range 3 {
				if h.merges.restEnds = (time.Time{}); h.beginLateMerge() {
					h.ReturnToOwnImages(t.Context(), h.guest, info)
				}
			}
			if name == "" {
				if !slices.Equal(h.ProposedKinds(), []core.Kind{core.GoSolo}) || len(*limits) != 1 || (*limits)[0] <= shortMergeLimit {
					t.Errorf("got the commands %v and merges with the limits %v, want one long merge", h.ProposedKinds(), *limits)
				}
			} else if len(h.ProposedKinds()) > 0 {
				t.Errorf("got the commands %v, want the guest to keep its replica", h.ProposedKinds())
			}
		})
	}
}

func TestLateMergeFollowsAFailedShortOneUnlessTheManagersRefuse(t *testing.T) {
	for verdict, merges := range map[error]int{nil: 2, context.DeadlineExceeded: 2, core.ErrStaleGeneration: 1} {
		t.Run(fmt.Sprint(verdict), func(t *testing.T) {
			h, limits := newHome(t), failMerges(t, 0)
			info := h.protectOnOverlay()
			h.merges.short = -1
			h.Fail(verdict)
			h.ReturnToOwnImages(t.Context(), h.guest, info)
			began := h.beginLateMerge()
			if began { // The replica has been given up, so a later estimate does not count.
				estimateAs(t, time.Hour)
			}
			if h.ReturnToOwnImages(t.Context(), h.guest, info); len(*limits) != merges || began != (merges == 2) {
				t.Errorf("got began = %t and merges with the limits %v, want %d merges", began, *limits, merges)
			}
		})
	}
}

func TestLongMergeWhoseSessionEndsDoesNotCount(t *testing.T) {
	h, limits := newHome(t), failMerges(t, 0)
	info, fail := h.comeBack(), runReturn
	h.guest.MovedFrom = "h2"
	first, end := context.WithCancel(t.Context())
	runReturn = func(r image.Return, ctx context.Context, host *virt.Host) error {
		end()
		return fail(r, ctx, host)
	}
	for _, session := range []context.Context{first, t.Context(), t.Context()} {
		h.ReturnToOwnImages(session, h.guest, info)
	}
	if len(*limits) != 2 {
		t.Errorf("got merges with the limits %v, want two", *limits)
	}
}

func TestGuestWhoseMergeCannotBeginIsExaminedLessAndLessOften(t *testing.T) {
	const s = time.Second
	h := newHome(t)
	estimateAs(t, 0)
	h.protectOnOverlay()
	synctest.Test(t, func(t *testing.T) {
		var examined []time.Duration
		start := time.Now()
		h.node.MayGiveUpReplica = func(context.Context, core.Protection) error {
			examined = append(examined, time.Since(start))
			return errors.ErrUnsupported
		}
		for ; time.Since(start) < time.Minute; time.Sleep(5 * s) {
			h.guest.Frozen = time.Since(start) == 0
			h.beginLateMerge()
		}
		if want := []time.Duration{5 * s, 15 * s, 35 * s}; !slices.Equal(examined, want) {
			t.Errorf("got examinations at %v, want %v", examined, want)
		}
	})
}

func TestWhatKeepsAGuestFromBeingSteady(t *testing.T) {
	for name, change := range map[string]func(p *core.Protection, backup *core.Node){
		"":                   func(*core.Protection, *core.Node) {},
		"a host restarts":    func(_ *core.Protection, n *core.Node) { n.Restarting = true },
		"a host is failing":  func(_ *core.Protection, n *core.Node) { n.Failing = true },
		"it runs elsewhere":  func(p *core.Protection, _ *core.Node) { p.Primary = "h2" },
		"it is to be moved":  func(p *core.Protection, _ *core.Node) { p.Destination = "h2" },
		"it is being seeded": func(p *core.Protection, _ *core.Node) { p.Seed.Host = "h2" },
		"its mode changes":   func(p *core.Protection, _ *core.Node) { p.WantedMode = core.ModeRestart },
		"it is frozen":       func(p *core.Protection, _ *core.Node) { p.Frozen = true },
		"it is to stop":      func(p *core.Protection, _ *core.Node) { p.Power.Time = time.Now() },
	} {
		p, backup := core.Protection{Owner: core.Owner{Primary: "h1", Backup: "h3", Phase: core.Protected}}, core.Node{}
		change(&p, &backup)
		if got := isSteady(core.State{Nodes: map[string]core.Node{"h3": backup}}, p, "h1"); got != (name == "") {
			t.Errorf("%q: got steady = %t", name, got)
		}
	}
}

func TestMergeWaitsForTheArrivalButNotOnAFailingHost(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*home)
		want   bool
		after  time.Duration
	}{
		"it has arrived":      {func(*home) {}, true, 0},
		"its host is failing": {func(h *home) { h.Current.Nodes["h2"] = core.Node{Failing: true} }, false, 0},
		"its disk has failed": {func(h *home) {
			h.Current.Parts = map[string][]core.PartRecord{"h2": {{Part: core.Part{
				Kind: core.StoragePart, Name: "/ssd", Health: core.HealthFailed, Guests: []string{"homed"},
			}}}}
		}, false, 0},
		"it is being restored": {func(h *home) {
			restored := time.Now().Add(time.Second)
			h.node.HasReplica = func(string) bool { return time.Now().Before(restored) }
		}, true, time.Second},
		"its disks are not flushed": {func(h *home) { h.guest.Unflushed.Host = "h2" }, false, arrivalWait},
	} {
		h := newHome(t)
		synctest.Test(t, func(t *testing.T) {
			c.change(h)
			began := time.Now()
			if got := h.mayMerge(t.Context(), h.guest); got != c.want || time.Since(began) != c.after {
				t.Errorf("%s: got %t after %v, want %t after %v", name, got, time.Since(began), c.want, c.after)
			}
		})
	}
}

func TestOnlyDevicesThatAreSetAsideGetAStamp(t *testing.T) {
	for name, c := range map[string]struct {
		device  bool
		silence error
	}{"a device": {device: true}, "a file": {}, "the guest's host is silent": {true, errors.New("no route to host")}} {
		h := newHome(t)
		h.silence = c.silence
		got := h.setDevicesAside(t.Context(), homeUUID, []storage.FileVersion{{Path: h.path, Device: c.device}})
		own, _, err := image.OwnAt(h.node.Libvirt, homeUUID, h.path)
		want := map[string]string{}
		if c.device && c.silence == nil {
			want[h.path] = own.Stamp
		}
		if failed := c.silence != nil; !maps.Equal(got, want) || own.IsAside == failed || (h.logged.Len() > 0) != failed || err != nil {
			t.Errorf("%s: got %v, %+v (%v) and the log %q, want %v", name, got, own, err, h.logged.String(), want)
		}
	}
}

func TestHandoverSetsOnlyDevicesAsideAtOnce(t *testing.T) {
	for _, device := range []bool{false, true} {
		h := newHome(t)
		h.last = &Mirror{session: Session{Info: virt.Info{UUID: homeUUID, Domain: new(libvirtxml.Domain)}}}
		w := pausedOn(t, h.path)
		w.paused[0].Device = device // The flush then finds that it has changed.
		err := h.storeHandover(t.Context(), w)
		if _, missing := os.Stat(h.path); (missing != nil) != device || (err != nil) != device {
			t.Errorf("device = %t: got %v, and %v for its name", device, err, missing)
		}
	}
}
