package storage

import (
	"errors"
	"os"
	"testing"
	"time"

	"github.com/hamgr/hamgr/storage/wire"
	"github.com/hamgr/hamgr/test/check"
)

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

func TestOnlyAConsistentReplicaIsCheckedForChanges(t *testing.T) {
	for name, c := range map[string]struct {
		prepare func(*life) error
		want    State
	}{
		"a replica":      {prepare: (*life).Seal, want: Unclean},
		"a primary copy": {prepare: (*life).Sync, want: Consistent},
		"a failed replica": {
			prepare: func(l *life) error { return os.WriteFile(l.at("1/"+failedName), nil, 0o600) }, want: Failed,
		},
	} {
		t.Run(name, func(t *testing.T) {
			l := newLife(t, (*life).protect, c.prepare, (*life).Close, (*life).restoreImage)
			l.wantState(c.want)
		})
	}
}

// restoreImage replaces the image in the pool with an old file that has the same content.
func (l *life) restoreImage() error {
	file := DataOf(l.Path(0))
	return errors.Join(os.WriteFile(file+".new", content(l.t, file), 0o600), os.Rename(file+".new", file),
		os.Chtimes(file, time.Time{}, time.Unix(1, 1)))
}

func TestImageWhoseVersionCannotBeReadIsUnknown(t *testing.T) {
	l := newLife(t, (*life).protect, (*life).Close)
	info := l.wantState(Consistent)
	check.Must(t, os.Remove(DataOf(l.Path(0))))

	info.checkVersions(time.Time{})
	if info.State != Unknown {
		t.Errorf("got the state %s (%v), want %s", info.State, info.Err, Unknown)
	}
}
