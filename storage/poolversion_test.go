package storage

import (
	"errors"
	"os"
	"testing"
	"time"

	"github.com/hamgr/hamgr/storage/wire"
	"github.com/hamgr/hamgr/test/check"
)

func (p pooled) modified() time.Time {
	p.Helper()
	stat, err := os.Stat(p.Path(0))
	check.Must(p.T, err)
	return stat.ModTime()
}

func (p pooled) setModified(at time.Time) {
	p.Helper()
	check.Must(p.T, os.Chtimes(p.Path(0), time.Time{}, at))
}

// replaceImage puts a new file in the place of the image, as a restore or a copy to another disk does.
func (p pooled) replaceImage(data []byte, modified time.Time) {
	p.Helper()
	file := DataOf(p.Path(0))
	check.Must(p.T, errors.Join(os.WriteFile(file+".new", data, 0o600), os.Rename(file+".new", file)))
	p.setModified(modified)
}

func (p pooled) sealAndClose() {
	p.Helper()
	check.Must(p.T, errors.Join(p.Seal(), p.Close()))
}

// The guest is off, and its replica is sealed. The pool is restored from last night's backup.
func TestRestoredPoolIsNotBooted(t *testing.T) {
	lastNight := time.Now().Add(-12 * time.Hour).Truncate(time.Second)
	for name, restored := range map[string]time.Time{"with its times": lastNight, "without": time.Now().Add(time.Hour)} {
		t.Run(name, func(t *testing.T) {
			p := newPooled(t, mib)
			backup := content(t, p.Path(0))
			check.Must(t, p.commit(2, 0, mib, 'b'))
			p.sealAndClose()
			p.replaceImage(backup, restored)

			if d, err := Open(p.path, OpenOptions{Session: "a", Disks: p.layout}); err == nil {
				d.Close()
				t.Fatalf("got a copy that boots with %q instead of 'b', want an error", content(t, p.Path(0))[0])
			} else if !errors.Is(err, errAltered) {
				t.Errorf("got %v, want the change to be named", err)
			}
			if info := p.wantState(Unclean); !info.Altered || info.Until.After(restored) || info.FlushedAt.After(restored) {
				t.Errorf("got %+v, want an altered copy that is no newer than %v", info, restored)
			}
			p.wantAll(p.boot()[:mib], 'a') // An operator can still ask for it.
		})
	}
}

// usedForAnHour returns a flushed replica whose last write came an hour after its creation.
func usedForAnHour(t *testing.T) pooled {
	p := newPooled(t, mib)
	p.setModified(p.modified().Add(time.Hour))
	p.flush()
	return p
}

func TestChangesToAClosedImage(t *testing.T) {
	shift := func(by time.Duration) func(pooled) { return func(p pooled) { p.setModified(p.modified().Add(by)) } }
	replace := func(modified func(time.Time) time.Time) func(pooled) {
		return func(p pooled) { p.replaceImage(content(p.T, p.Path(0)), modified(p.modified())) }
	}
	tests := map[string]struct {
		change           func(pooled)
		sealed, unsealed State
	}{
		"none":                 {func(pooled) {}, Consistent, Consistent},
		"another owner":        {func(p pooled) { check.Must(p.T, os.Chown(p.Path(0), 1, 1)) }, Consistent, Consistent},
		"copied with its time": {replace(time.Time.UTC), Consistent, Consistent},
		"copied with seconds": {
			replace(func(t time.Time) time.Time { return t.Truncate(time.Second) }), Consistent, Consistent,
		},
		"replaced":                  {replace(func(t time.Time) time.Time { return t.Add(time.Hour) }), Unclean, Unclean},
		"written in place":          {shift(time.Hour), Unclean, Consistent},
		"rolled back in place":      {shift(-time.Minute), Unclean, Unclean},
		"a clock that was set back": {shift(-2 * time.Hour), Unclean, Consistent},
		"grown for a resync": {func(p pooled) {
			later := p.modified().Add(time.Hour)
			check.Must(p.T, os.Truncate(p.Path(0), 41*mib))
			p.setModified(later)
		}, Consistent, Consistent},
	}
	for name, c := range tests {
		t.Run(name+" after a seal", func(t *testing.T) {
			p := usedForAnHour(t)
			p.sealAndClose()
			c.change(p)
			p.wantState(c.sealed)
		})

		t.Run(name+" after a crash", func(t *testing.T) {
			p := usedForAnHour(t)
			check.Must(t, p.Close())
			c.change(p)
			if info := p.wantState(c.unsealed); info.Altered {
				resume := &Resume{Known: []wire.Moment{{Session: "a", Epoch: 1}}, Dir: p.path}
				_, err := Open(p.path, OpenOptions{Session: "b", Disks: p.layout, Resume: resume})
				if !errors.Is(err, errAltered) {
					t.Errorf("got %v, want no bitmap resync", err)
				}
			}
		})
	}
}

func TestFailedBootLeavesARestoredCopyUnclean(t *testing.T) {
	p := newPooled(t, mib)
	p.sealAndClose()
	p.setModified(time.Unix(1, 1))

	d, err := Open(p.path, OpenOptions{Session: "a", Disks: p.layout, Stale: true})
	check.Must(t, err)
	check.Must(t, errors.Join(d.Freeze(2), d.Sync(), d.Return(), d.Seal(), d.Close()))
	p.wantState(Unclean)
}

func TestSealedImageSurvivesAPowerCut(t *testing.T) {
	p := newPooled(t, mib)
	check.Must(t, p.commit(2, 0, mib, 'b'))
	p.setModified(time.Now().Add(time.Hour)) // fdatasync would not store this.
	p.sealAndClose()

	check.Must(t, errors.Join(p.pool.CutPower(), p.pool.PowerOn()))
	p.cutPower()
	p.wantState(Consistent)
}

func TestCrashBetweenTheSealAndItsRecord(t *testing.T) {
	for name, olderRelease := range map[string]bool{"this release": false, "an older one": true} {
		t.Run(name, func(t *testing.T) {
			p := newPooled(t, mib)
			if olderRelease { // It can only be told from a restore if there was another commit.
				check.Must(t, p.commit(2, 0, mib, 'b'))
			}
			p.setModified(p.modified().Add(time.Hour))
			check.Must(t, p.seal())
			n := p.noted
			if olderRelease {
				n.Unpinned = false
			}
			check.Must(t, errors.Join(p.syncMark(n), p.Close()))
			p.wantState(Consistent)
		})
	}
}

func TestInterruptedResyncKeepsTheCopyConsistent(t *testing.T) {
	tests := map[string]struct {
		closedFirst bool
		want        State
	}{
		"its own allocation": {closedFirst: false, want: Consistent},
		"a later restore":    {closedFirst: true, want: Unclean},
	}
	for name, c := range tests {
		t.Run(name, func(t *testing.T) {
			p := newPooled(t, mib)
			check.Must(t, p.Seal())
			p.resync(mib)
			if c.closedFirst {
				check.Must(t, p.Close())
			}
			p.setModified(p.modified().Add(time.Hour))
			check.Must(t, p.Close())
			p.wantState(c.want)
		})
	}
}

func TestDemotedImageIsWatched(t *testing.T) {
	p := newPooled(t, mib)
	check.Must(t, errors.Join(p.Freeze(2), p.Sync(), p.Close()))
	p.setModified(time.Now().Add(time.Hour))
	p.wantState(Consistent) // The guest writes to a primary copy.

	check.Must(t, Demote(p.path, wire.Hello{Session: "a", Disks: p.layout}, time.Now()))
	p.wantState(Consistent)
	p.setModified(p.modified().Add(time.Hour))
	p.wantState(Unclean)
}
