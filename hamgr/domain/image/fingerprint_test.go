package image

import (
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
)

// writeData writes a MiB of data, which depends on the seed, at an offset in MiB.
func writeData(t *testing.T, path string, seed byte, mib int64) {
	t.Helper()
	data := make([]byte, 1<<20)
	_, err := rand.NewChaCha8([32]byte{seed}).Read(data)
	must(t, err)
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE, 0o600)
	must(t, err)
	defer f.Close()
	_, err = f.WriteAt(data, mib<<20)
	must(t, err)
}

// guestWithData returns a guest that is off. Its second disk has a MiB of data in 64 GiB, and the first one has none.
func guestWithData(t *testing.T) (g stoppedGuest, path string) {
	g, dir := newStoppedGuest(t), t.TempDir()
	path = filepath.Join(dir, "disk")
	writeData(t, path, 1, 20)
	must(t, os.Truncate(path, 64<<30))
	g.define(fileDiskXML(newFile(t, filepath.Join(dir, "first"))),
		`<disk type='file'><driver name='qemu' type='raw'/><source file='`+path+`'/><target dev='vdb'/></disk>`)
	g.report(false)
	must(t, AcknowledgeReplaced(t.Context(), g.h, "g1")) // The guest had no record.
	return g, path
}

func (g stoppedGuest) record() diskRecord {
	g.t.Helper()
	r, err := loadRecord(recordPath(g.h, "g1"))
	must(g.t, err)
	return r
}

// during returns a comparison for a run of the guest, whose record CheckNewest has just updated.
func (g stoppedGuest) during(run virt.Run, awaitsSession bool) comparison {
	g.t.Helper()
	must(g.t, changeRecord(g.t.Context(), g.h, "g1", func(r *diskRecord) { r.Run = run.ID }))
	return comparison{record: g.record(), run: run, last: LastRun{AwaitsSession: awaitsSession}}
}

func (g stoppedGuest) isReplaced(c comparison) bool {
	g.t.Helper()
	report := apiv1.GuestDisks{Domain: "g1", Running: true}
	must(g.t, c.checkData(g.t.Context(), g.h, &report))
	return report.Replaced
}

func runBeside(t *testing.T, path, script string) {
	t.Helper()
	command := exec.Command("sh", "-ec", script)
	command.Dir = filepath.Dir(path)
	if output, err := command.CombinedOutput(); err != nil {
		t.Fatalf("%s: %v: %s", script, err, output)
	}
}

func TestImageThatHasLostTheGuestsDataCountsAsReplaced(t *testing.T) {
	const overwrite = "dd if=/dev/urandom conv=notrunc bs=1M seek=20 count=1 of="
	for script, want := range map[string]bool{
		"rm disk; truncate -s 64G disk":                              true,
		"truncate -s 0 disk; truncate -s 64G disk":                   true,
		"echo header > disk":                                         true,
		"dd if=/dev/zero of=disk conv=notrunc bs=1M seek=20 count=1": true,
		overwrite + "template; mv template disk":                     true,

		"true":                        false,
		"cp -a disk new; mv new disk": false,
		"cp disk new; mv new disk":    false,
		"truncate -s +1G disk":        false,
		overwrite + "disk":            false,
		"dd if=/dev/zero of=disk conv=notrunc bs=256K seek=80 count=1": false,
	} {
		for _, seenWhileOff := range []bool{false, true} {
			t.Run(script, func(t *testing.T) {
				want := want || seenWhileOff && script == overwrite+"disk" // Otherwise, the guest may have done that.
				g, path := guestWithData(t)
				runBeside(t, path, script)
				for n := 0; seenWhileOff && n < 2; n++ {
					if report := g.report(false); report.Whole() == want || report.Replaced {
						t.Errorf("got %+v while the guest is off, want whole = %t", report, !want)
					}
				}

				writeData(t, path, 2, 40) // The guest has written before hamgr sees it run.
				run := virt.Run{ID: "next", Started: time.Now()}
				got := g.isReplaced(g.during(run, true))
				if r := g.record(); got != want || r.Replaced != want || r.KeepsReplica != want {
					t.Errorf("got replaced = %t, recorded as %t and %t, want %t", got, r.Replaced, r.KeepsReplica, want)
				}
				if g.isReplaced(g.during(run, true)) {
					t.Error("got replaced images at the second check of a run, want that only at the first")
				}
			})
		}
	}
}

func TestImageThatComesBackIsNotReplaced(t *testing.T) {
	g, path := guestWithData(t)
	runBeside(t, path, "mv disk old; touch disk")
	g.report(false)
	runBeside(t, path, "cp old disk")
	if !g.report(false).Whole() {
		t.Error("got an objection to the complete copy, want none")
	}
	writeData(t, path, 2, 20) // This is an edit of the image now.
	if g.isReplaced(g.during(virt.Run{ID: "next"}, true)) {
		t.Error("got replaced images, want the guest's own")
	}
}

func TestSlowlyErasedImageCountsAsReplaced(t *testing.T) {
	g, path := guestWithData(t)
	for _, quarter := range []string{"80", "81", "82"} {
		runBeside(t, path, "dd if=/dev/zero of=disk conv=notrunc bs=256K count=1 seek="+quarter)
		g.report(false)
	}
	if !g.isReplaced(g.during(virt.Run{ID: "next"}, true)) {
		t.Error("got the guest's own images, want replaced ones")
	}
}

func TestUnreadableImageCountsAsReplacedAtAStart(t *testing.T) {
	g, path := guestWithData(t)
	must(t, os.Remove(path))
	if !g.isReplaced(g.during(virt.Run{ID: "next"}, false)) {
		t.Error("got the guest's own images, want replaced ones")
	}
}

// hamgr may be down from before the guest's shutdown until after its next start.
func TestFingerprintFollowsARunningGuest(t *testing.T) {
	const erase = "truncate -s 0 disk; truncate -s 64G disk"
	for name, c := range map[string]struct {
		script          string
		runsFor, isAged time.Duration
		renewed         bool
	}{
		"soon after the start": {erase, time.Minute, 40 * time.Second, true},
		"young":                {erase, time.Hour, 9 * time.Minute, false},
		"old":                  {erase, time.Hour, 11 * time.Minute, true},
		"QEMU has the old one": {"mv disk old; touch disk", time.Hour, 11 * time.Minute, false},
	} {
		t.Run(name, func(t *testing.T) {
			g, path := guestWithData(t)
			run := virt.Run{ID: "first", Started: time.Now().Add(-c.runsFor)}
			g.isReplaced(g.during(run, true))
			runBeside(t, path, c.script)

			running := g.during(run, true)
			last := running.record.Fingerprints[path]
			last.Taken -= int64(c.isAged)
			running.record.Fingerprints[path] = last
			next, lost := running.followData(path)
			if renewed := len(next.Sums) == 0; lost || renewed != c.renewed {
				t.Errorf("got lost = %t and renewed = %t, want false and %t", lost, renewed, c.renewed)
			}
			if !g.isReplaced(g.during(virt.Run{ID: "second"}, true)) {
				t.Error("got the guest's own images after a restart, want replaced ones")
			}
		})
	}
}

func TestShutdownRenewsTheFingerprint(t *testing.T) {
	g, path := guestWithData(t)
	g.isReplaced(g.during(virt.Run{ID: "first"}, true))
	writeData(t, path, 2, 20)
	must(t, RecordShutdown(t.Context(), g.h, "g1"))
	runBeside(t, path, "cp -a disk new; mv new disk")
	if g.isReplaced(g.during(virt.Run{ID: "second"}, true)) {
		t.Error("got replaced images, want an exact copy")
	}
}

func TestConcurrentChecksKeepOnlyTheEarlierReplica(t *testing.T) {
	for _, sessionIsFirst := range []bool{false, true} {
		t.Run("", func(t *testing.T) {
			g, path := guestWithData(t)
			must(t, os.Truncate(path, 0))
			run := virt.Run{ID: "next"}
			first, second := g.during(run, !sessionIsFirst), g.during(run, sessionIsFirst)
			if !g.isReplaced(first) || !g.isReplaced(second) || g.record().KeepsReplica {
				t.Error("want both checks to notice, and nothing left for a later session")
			}
		})
	}
}

// The replica of a guest that is off has the current generation, so a report at that time does not keep it.
func TestReplacedImagesAreReportedAgainBeforeTheNextSession(t *testing.T) {
	for name, replace := range map[string]func(stoppedGuest) error{
		"accepted by the user": func(g stoppedGuest) error {
			_, err := CheckNewest(g.t.Context(), g.h, "g1", LastRun{AwaitsSession: true}, "h1", true)
			return err
		},
		"differing replica": func(g stoppedGuest) error { return KeepReplica(g.t.Context(), g.h, "g1") },
	} {
		t.Run(name, func(t *testing.T) {
			g, _ := guestWithData(t)
			must(t, replace(g))
			for i, step := range []struct{ awaitsSession, want bool }{{true, false}, {false, true}, {false, false}} {
				must(t, AcknowledgeReplaced(t.Context(), g.h, "g1"))
				report, err := CheckNewest(t.Context(), g.h, "g1", LastRun{AwaitsSession: step.awaitsSession}, "h1", false)
				if err != nil || report.Replaced != step.want {
					t.Errorf("check %d: got replaced = %t (%v), want %t", i, report.Replaced, err, step.want)
				}
			}
		})
	}
}

func TestImagesReplacedDuringARunKeepNoLaterReplica(t *testing.T) {
	for run, want := range map[string]bool{"same": false, "next": true} {
		c := comparison{
			record: diskRecord{Disks: map[string]Image{"vda": {}}, Run: "same"},
			run:    virt.Run{ID: run}, last: LastRun{AwaitsSession: true},
		}
		if now, later := c.whenToKeep(true); !now || later != want {
			t.Errorf("%s run: got %t and %t, want true and %t", run, now, later, want)
		}
	}
}
