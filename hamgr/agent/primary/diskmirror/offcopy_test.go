package diskmirror

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"maps"
	"net"
	"os"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/cluster/clustertest"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/qmp"
	"github.com/hamgr/hamgr/storage/wire"
	"github.com/hamgr/hamgr/test/check"
)

// offReceipt is what the other host has received when the session ends.
type offReceipt struct {
	content blocks
	ended   bool
}

// receiveOff gives a mirror a receiver. The function that it returns ends the connection.
func receiveOff(t *testing.T, m *Mirror) (result func() offReceipt) {
	here, there := check.Pipe()
	m.session.Sender = wire.NewSender(here)
	done := make(chan offReceipt, 1)
	go func() {
		got, writes := offReceipt{content: blocks{}}, uint64(0)
		defer func() { done <- got }()
		for r := wire.NewReceiver(there); ; {
			frame, err := r.Next()
			if err != nil {
				return
			}
			if frame.Type == wire.TypeEnd {
				got.ended = frame.Epoch == 1 && frame.DiskWrites == writes
				_ = r.Commit(wire.Committed{Epoch: 1}) // The sender notices a failure.
				continue
			}
			_ = wire.ParseDisk(frame.Payload, func(w wire.DiskWrite) error {
				writes++
				for at := 0; at < len(w.Data); at += block {
					got.content[w.Offset+uint64(at)] = w.Data[at]
				}
				return nil
			})
		}
	}()
	t.Cleanup(func() { m.session.Sender.Close() })
	return func() offReceipt {
		m.session.Sender.Close()
		return check.Receive(t, done, "the end of the session")
	}
}

func TestSendOff(t *testing.T) {
	content := blocks{0: 1, 5 * block: 2}
	for name, c := range map[string]struct {
		since   *wire.Moment
		changed error
		want    blocks
	}{
		"an empty replica":   {want: content},
		"a complete replica": {since: &wire.Moment{}},
		"a changed image":    {changed: errImagesChanged, want: content},
	} {
		t.Run(name, func(t *testing.T) {
			m, qemu := mirrorOnFakeQEMU(t, content)
			var ended error
			m.session.Accepted.Since, m.session.Abort = c.since, func(err error) { ended = err }
			result := receiveOff(t, m)
			err := m.sendOff(func() error { return c.changed })
			got := result()
			if !errors.Is(err, c.changed) || got.ended != (c.changed == nil) || !maps.Equal(got.content, c.want) {
				t.Errorf("got %v and %+v, want %v and %v", err, got, c.changed, c.want)
			}
			if want := cmp.Or(c.changed, errClosed); !errors.Is(ended, want) {
				t.Errorf("got the end %v of the session, want %v", ended, want)
			}
			if qemu.job != "" {
				t.Error("got a mirror job, want none")
			}
		})
	}
}

func TestSendOffCommitsNothingAfterAFailure(t *testing.T) {
	for name, fail := range map[string]func(*Mirror, *fakeQEMU){
		"QEMU dies":           func(_ *Mirror, q *fakeQEMU) { q.failAt = 1 },
		"an I/O error":        func(m *Mirror, _ *fakeQEMU) { m.health.NoteFailure("", "a bad sector") },
		"the other host dies": func(m *Mirror, _ *fakeQEMU) { m.session.Sender.Close() },
	} {
		t.Run(name, func(t *testing.T) {
			m, qemu := mirrorOnFakeQEMU(t, blocks{0: 1})
			result := receiveOff(t, m)
			fail(m, qemu)
			if err := m.sendOff(func() error { return nil }); err == nil || result().ended {
				t.Errorf("got %v, want an error and no commit", err)
			}
		})
	}
}

// rewrite changes an image as cp -p does. It repeats that until the kernel's coarse clock shows it.
func rewrite(t *testing.T, path string) {
	note := imagesNote{Images: []imageStat{{Path: path}}}
	before := note.ctimes()
	check.Until(t, "the ctime changes", func() bool {
		check.Must(t, errors.Join(os.WriteFile(path, []byte("same"), 0o600), os.Chtimes(path, time.Time{}, time.Unix(1000, 0))))
		return !slices.Equal(note.ctimes(), before)
	})
}

func TestOffImagesNoticeEachChange(t *testing.T) {
	for name, c := range map[string]struct {
		change func(t *testing.T, path string)
		want   error
	}{
		"none":                     {func(*testing.T, string) {}, nil},
		"a write":                  {func(t *testing.T, path string) { check.Must(t, os.Truncate(path, 9)) }, errImagesChanged},
		"a write with an old time": {rewrite, errImagesChanged},
		"a deletion":               {func(t *testing.T, path string) { check.Must(t, os.Remove(path)) }, os.ErrNotExist},
	} {
		t.Run(name, func(t *testing.T) {
			path := t.TempDir() + "/vda.raw"
			rewrite(t, path)
			n := node.New(node.Config{RunDir: t.TempDir(), DataDir: t.TempDir(), Log: slog.New(slog.DiscardHandler)}, nil)
			disks := []image.Disk{{Target: "vda", Image: image.Image{Path: path}}}
			before := ObserveOff(disks)
			if known := before.Known(n, "u"); known != nil {
				t.Errorf("got %v without a record, want nothing", known)
			}
			check.Must(t, before.Record(n, "u", "first"))
			if ImagesChanged(n, core.Protection{Order: core.Order{UUID: "u"}}) {
				t.Error("got a change right after the record")
			}

			c.change(t, path)
			if err := before.Check(t.Context()); !errors.Is(err, c.want) {
				t.Errorf("got %v, want %v", err, c.want)
			}
			known := ObserveOff(disks).Known(n, "u")
			if slices.Equal(known, []wire.Moment{{Session: "first", Epoch: 1}}) != (c.want == nil) {
				t.Errorf("got %v, want the recorded commit only without a change", known)
			}
		})
	}
}

func TestOffImagesOfADeviceAreCompared(t *testing.T) {
	n := node.New(node.Config{RunDir: t.TempDir(), DataDir: t.TempDir(), Log: slog.New(slog.DiscardHandler)}, nil)
	images := ObserveOff([]image.Disk{{Target: "vda", Image: image.Image{Path: "rbd:pool/vda"}}})
	check.Must(t, errors.Join(images.Check(t.Context()), images.Record(n, "u", "first")))
	if known := images.Known(n, "u"); known != nil {
		t.Errorf("got %v, want nothing for an image that can change without a trace", known)
	}

	n.DataDir = os.DevNull
	if err := images.Record(n, "u", "second"); !errors.Is(err, unix.ENOTDIR) {
		t.Errorf("got %v, want the error of the write", err)
	}
}

// sendToPeer calls SendOff for a guest without disks. peer plays the other host.
func sendToPeer(t *testing.T, peer func(*wire.Receiver), unchanged func(*wire.Sender) error) (cause, err error) {
	n := node.New(node.Config{RunDir: t.TempDir(), DataDir: t.TempDir(), Log: slog.New(slog.DiscardHandler)}, &clustertest.Stub{})
	ctx, abort := context.WithCancelCause(t.Context())
	defer abort(nil)
	here, there := net.Pipe()
	s := Session{Sender: wire.NewSender(here), Abort: abort}
	defer s.Sender.Close()
	go peer(wire.NewReceiver(there))
	err = SendOff(ctx, n, n.Log, s, nil, func() error { return unchanged(s.Sender) })
	return context.Cause(ctx), err
}

func TestSendOffWaitsForTheCommit(t *testing.T) {
	for delay, want := range map[time.Duration]error{offCommitTimeout - time.Second: errClosed, 2 * offCommitTimeout: errCopyStall} {
		synctest.Test(t, func(t *testing.T) {
			defer time.Sleep(delay)
			cause, err := sendToPeer(t, func(r *wire.Receiver) {
				if _, err := r.Next(); err == nil {
					time.Sleep(delay)
					_ = r.Commit(wire.Committed{Epoch: 1}) // The sender may have left.
				}
			}, func(*wire.Sender) error { return nil })
			if !errors.Is(cause, want) || (err == nil) != errors.Is(want, errClosed) {
				t.Errorf("after %v: got %v and the cause %v, want %v", delay, err, cause, want)
			}
		})
	}
}

func TestSendOffReturnsAFailedEnd(t *testing.T) {
	_, err := sendToPeer(t, func(*wire.Receiver) {}, func(s *wire.Sender) error {
		s.Close()
		return nil
	})
	if err == nil {
		t.Error("got no error from a closed connection")
	}
}

func TestSendOffChecksTheImagesOnlyAfterTheLastWrite(t *testing.T) {
	m, _ := mirrorOnFakeQEMU(t, blocks{})
	m.session.Accepted.Since = &wire.Moment{}
	result := receiveOff(t, m)
	m.queue.fail(unix.EIO)
	if err := m.sendOff(func() error { return errImagesChanged }); !errors.Is(err, unix.EIO) || result().ended {
		t.Errorf("got %v, want the error of the queue, and no commit", err)
	}
}

func TestSendOffWithoutDisksNeedsNoQEMU(t *testing.T) {
	m := mirrorWithoutQEMU(t)
	m.session.Abort, m.session.Progress = func(error) {}, func(_, _ uint64) { t.Error("got progress without disks") }
	m.monitor = func() *qmp.Client {
		t.Fatal("QEMU was asked")
		return nil
	}
	result := receiveOff(t, m)
	if err := m.sendOff(func() error { return nil }); err != nil || !result().ended {
		t.Errorf("got %v, want a commit", err)
	}
}

func TestOffImagesTrustOnlyAMatchingNote(t *testing.T) {
	path := t.TempDir() + "/vda.raw"
	rewrite(t, path)
	n := &node.Node{Config: node.Config{DataDir: t.TempDir()}}
	for name, c := range map[string]struct {
		edit             func(*imagesNote)
		known, unchanged bool
	}{
		"without ctimes": {func(note *imagesNote) { note.Ctimes = nil }, true, false},
		"uncertain":      {func(note *imagesNote) { note.Certain = false }, false, true},
		"another size":   {func(note *imagesNote) { note.Images[0].Size++ }, false, false},
	} {
		disks := []image.Disk{{Target: "vda", Image: image.Image{Path: path}}}
		before := ObserveOff(disks)
		c.edit(&before.note)
		check.Must(t, before.Record(n, "u", "first"))
		known, err := ObserveOff(disks).Known(n, "u"), before.Check(t.Context())
		if (known != nil) != c.known || (err == nil) != c.unchanged {
			t.Errorf("%s: got %v and %v, want a commit: %t, and no change: %t", name, known, err, c.known, c.unchanged)
		}
	}
}

func TestRecordLeavesTheObservationAsItWas(t *testing.T) {
	n := &node.Node{Config: node.Config{DataDir: t.TempDir()}}
	images := ObserveOff([]image.Disk{{Target: "vda", Image: image.Image{Path: "rbd:pool/vda"}}})
	check.Must(t, images.Record(n, "u", "first"))
	check.Must(t, images.Check(t.Context()))
}
