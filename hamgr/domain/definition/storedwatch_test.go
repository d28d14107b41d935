package definition

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/test/check"
	"github.com/hamgr/hamgr/test/inject"
)

// cleanerBed is a cleaner whose inputs come only from the test. Its guest has a snapshot.
type cleanerBed struct {
	*restoreBed
	c   *cleaner
	log strings.Builder
}

func newCleanerBed(t *testing.T, dir string) *cleanerBed {
	b := &cleanerBed{restoreBed: newRestoreBed(t)}
	b.snapshotOf("first", b.from.XML)
	useSnapshotDir(t, dir)
	b.host.Log = slog.New(slog.NewTextHandler(&b.log, nil))
	b.c = newCleaner(t.Context(), b.host)
	b.c.events, b.c.written, b.c.retry, b.c.searched = nil, nil, nil, true
	t.Cleanup(b.c.work.Wait)
	return b
}

// feedCleaner lets the cleaner handle one value on one of its channels.
func feedCleaner[T any](b *cleanerBed, input *<-chan T, value T) {
	one := make(chan T, 1)
	one <- value
	*input = one
	b.c.step(b.Context())
}

func (b *cleanerBed) tick() { feedCleaner(b, &b.c.retry, time.Time{}) }

// wantCleanings checks what has been started for the guest, and waits for the results.
func (b *cleanerBed) wantCleanings(when string, definition, snapshots bool) {
	b.Helper()
	_, gotDefinition := b.c.running[cleaning{b.from.Name, false}]
	_, gotSnapshots := b.c.running[cleaning{b.from.Name, true}]
	if gotDefinition != definition || gotSnapshots != snapshots {
		b.Fatalf("%s: got %v, want the definition: %t, and the snapshots: %t", when, b.c.running, definition, snapshots)
	}
	ctx, cancel := context.WithTimeout(b.Context(), check.Patience)
	defer cancel()
	for range len(b.c.running) {
		b.c.step(ctx)
	}
	if len(b.c.running) > 0 {
		b.Fatalf("%s: got %v, want nothing to be left", when, b.c.running)
	}
}

func TestWhatStartsACleaning(t *testing.T) {
	b := newCleanerBed(t, t.TempDir())
	feedCleaner(b, &b.c.events, virt.Event{Kind: virt.EventDefined, Domain: b.from.Name})
	b.wantCleanings("after a definition", true, false)
	feedCleaner(b, &b.c.written, b.from.Name)
	b.wantCleanings("after a snapshot", false, true)
	feedCleaner(b, &b.c.events, virt.Event{Kind: virt.EventReconnected})
	b.wantCleanings("after a restart of libvirt", true, true)
	feedCleaner(b, &b.c.written, "")
	b.tick()
	b.wantCleanings("after lost events", true, true)
	b.tick()
	b.wantCleanings("while nothing happens", false, false)

	if free := b.c.slots.TryAcquire(maxCleanings); !free || b.log.Len() > 0 {
		t.Errorf("got free slots: %t, and the log %q, want all slots and no warning", free, b.log.String())
	}
}

func TestSnapshotsAreSearchedIfTheyCannotBeWatched(t *testing.T) {
	b := newCleanerBed(t, t.TempDir()+"/missing")
	for range 2 {
		b.tick()
		b.wantCleanings("at each tick", false, true)
	}
	if !strings.Contains(b.log.String(), "cannot watch") {
		t.Errorf("got the log %q, want a warning", b.log.String())
	}
}

func TestFailedSearchIsRepeated(t *testing.T) {
	b := newCleanerBed(t, t.TempDir())
	closed, err := virt.Open(t.Context(), "test:///default")
	must(t, errors.Join(err, closed.Close()))
	b.c.host = closed
	feedCleaner(b, &b.c.events, virt.Event{Kind: virt.EventReconnected})
	b.c.host = b.host
	b.tick()
	b.wantCleanings("once libvirt responds", true, true)
}

func TestFailedCleaningIsRepeated(t *testing.T) {
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	for name, c := range map[string]struct {
		ctx      context.Context
		err      error
		repeated bool
	}{
		"it has failed":     {t.Context(), os.ErrInvalid, true},
		"it has succeeded":  {t.Context(), nil, false},
		"the guest is gone": {t.Context(), fmt.Errorf("look up: %w", virt.ErrNoDomain), false},
		"the daemon stops":  {ended, context.Canceled, false},
	} {
		t.Run(name, func(t *testing.T) {
			b := newCleanerBed(t, t.TempDir())
			for range 3 {
				b.c.finish(c.ctx, cleaned{cleaning{b.from.Name, true}, c.err})
				b.tick()
				b.wantCleanings("at the next tick", false, c.repeated)
			}
			b.tick()
			b.wantCleanings("after a success", false, false)
			if warnings := strings.Count(b.log.String(), "retrying"); warnings > 1 || (warnings == 1) != c.repeated {
				t.Errorf("got the log %q, want a single warning: %t", b.log.String(), c.repeated)
			}
		})
	}
}

// The first cleaning may have listed the snapshots before the new one existed.
func TestRequestDuringACleaningRepeatsItOnce(t *testing.T) {
	b := newCleanerBed(t, t.TempDir()+"/missing") // Without a watch, all work ends.
	b.c.results = make(chan cleaned, 3)
	for range cap(b.c.results) {
		b.c.start(t.Context(), cleaning{b.from.Name, true})
	}
	if b.c.work.Wait(); len(b.c.results) != 1 {
		t.Fatalf("got %d cleanings at once, want 1", len(b.c.results))
	}
	b.c.step(t.Context())
	b.wantCleanings("after the first result", false, true)
}

func TestCleaningOfADefinitionWaitsForASlot(t *testing.T) {
	b := newCleanerBed(t, t.TempDir())
	must(t, b.c.slots.Acquire(t.Context(), maxCleanings))
	must(t, b.c.clean(t.Context(), cleaning{b.from.Name, true}))

	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
	defer cancel()
	if err := b.c.clean(ctx, cleaning{b.from.Name, false}); !errors.Is(err, context.DeadlineExceeded) || b.c.slots.TryAcquire(1) {
		t.Errorf("got %v, want a timeout that frees no slot", err)
	}
}

func TestWatchReportsTheGuestOfEachSnapshot(t *testing.T) {
	useSnapshotDir(t, t.TempDir())
	must(t, errors.Join(os.Mkdir(snapshotDir+"/old", 0o700), os.WriteFile(snapshotDir+"/file", nil, 0o600)))
	var work sync.WaitGroup
	written := make(chan string)
	must(t, watchSnapshots(t.Context(), &work, written))
	t.Cleanup(work.Wait)

	for _, path := range []string{"old/1.xml", "new", "new/1.xml", "old/2.xml"} {
		must(t, os.Mkdir(filepath.Join(snapshotDir, path), 0o700))
		if want, _, _ := strings.Cut(path, "/"); check.Receive(t, written, path) != want {
			t.Errorf("%s: got another guest than %s", path, want)
		}
	}
}

func TestWatchThatFailsReportsWhy(t *testing.T) {
	useSnapshotDir(t, t.TempDir())
	instances := func() (n int) {
		descriptors, _ := filepath.Glob("/proc/self/fd/*")
		for _, fd := range descriptors {
			if target, _ := os.Readlink(fd); target == "anon_inode:inotify" {
				n++
			}
		}
		return n
	}
	for call, want := range map[int32]unix.Errno{unix.SYS_INOTIFY_INIT1: unix.EMFILE, unix.SYS_INOTIFY_ADD_WATCH: unix.ENOSPC} {
		var err error
		before := instances()
		must(t, inject.Calls([]int32{call}, func(inject.Notification) unix.Errno { return want }, func() {
			err = watchSnapshots(t.Context(), new(sync.WaitGroup), nil)
		}))
		if after := instances(); !errors.Is(err, want) || after > before {
			t.Errorf("got %v and %d instances, want %v and %d", err, after, want, before)
		}
	}
}

func TestWatchAfterLostEventsAndARemovedGuest(t *testing.T) {
	useSnapshotDir(t, t.TempDir())
	fd, err := unix.InotifyInit1(unix.IN_CLOEXEC)
	must(t, errors.Join(err, os.Mkdir(snapshotDir+"/missed", 0o700)))
	w := &snapshotWatch{os.NewFile(uintptr(fd), ""), map[uint32]string{100: "removed"}}
	defer w.file.Close()
	events, err := binary.Append(nil, binary.NativeEndian, []unix.InotifyEvent{{Wd: 100, Mask: unix.IN_IGNORED}, {Wd: -1, Mask: unix.IN_Q_OVERFLOW}})
	must(t, err)

	names := w.decode(events)
	if watched := slices.Sorted(maps.Values(w.domains)); !slices.Contains(names, "") || !slices.Equal(watched, []string{"", "missed"}) {
		t.Errorf("got %q and the watches %q, want a search, and a watch for each directory that exists", names, watched)
	}
}
