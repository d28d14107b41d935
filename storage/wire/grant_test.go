package wire

import (
	"bytes"
	"errors"
	"io"
	"reflect"
	"testing"

	"github.com/hamgr/hamgr/test/check"
)

// followed returns both ends of a connection with two disks, and the grants that arrive.
func followed(t *testing.T) (*Sender, *Receiver, <-chan []Grant) {
	ours, theirs := check.Pipe()
	t.Cleanup(func() { theirs.Close() })
	s, grants := NewSender(ours), make(chan []Grant, 1)
	s.FollowGrants(2, func(g []Grant) { grants <- g })
	return s, NewReceiver(theirs), grants
}

func TestGrantsArriveBetweenReplies(t *testing.T) {
	s, r, grants := followed(t)
	want := []Grant{{Guest: Quota{1, 2}, Bulk: Quota{3, 4}}, {Guest: Quota{5, 6}}}
	check.Must(t, errors.Join(r.Commit(Committed{Epoch: 7}), r.Commit(Committed{Epoch: 8}), r.Grant(want)))
	if got := check.Receive(t, grants, "the grants"); !reflect.DeepEqual(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}

	r.conn.Close()
	for _, epoch := range []uint64{7, 8} {
		if got, err := s.WaitCommit(t.Context()); err != nil || got.Epoch != epoch {
			t.Errorf("got %+v and %v, want the commit of epoch %d", got, err, epoch)
		}
	}
	if _, _, err := s.nextReply(); !errors.Is(err, io.EOF) {
		t.Errorf("got %v after the last reply, want the end of the connection", err)
	}
}

func TestWrongRepliesEndTheConnection(t *testing.T) {
	s, r, _ := followed(t)
	check.Must(t, r.Grant(make([]Grant, 1)))
	if _, err := s.WaitCommit(t.Context()); !errors.Is(err, ErrCorrupt) {
		t.Errorf("got %v for a grant that lacks a disk, want ErrCorrupt", err)
	}

	var frames []byte
	for range maxReplies + 1 {
		frames = appendFrame(frames, TypeDiffer, nil)
	}
	s = NewSender(nil)
	s.replies = make(chan reply, maxReplies)
	if err := s.readReplies(bytes.NewReader(frames), 2, nil); !errors.Is(err, ErrCorrupt) {
		t.Errorf("got %v for replies that nobody has asked for, want ErrCorrupt", err)
	}
}

func TestSmallFramesWaitForTheirEnd(t *testing.T) {
	ours, theirs := check.Pipe()
	defer theirs.Close()
	s, r, c := NewSender(ours), NewReceiver(theirs), NewCheckpoint()
	write := func(size int) error {
		return s.Disk(t.Context(), 1, []DiskWrite{{Length: uint64(size), Data: make([]byte, size)}})
	}
	types := make(chan Type, 8)
	go func() {
		for f, err := r.Next(); err == nil; f, err = r.Next() {
			types <- f.Type
		}
	}()

	s.ExpectEnd()
	if check.Must(t, write(4096)); s.Sent() != 0 {
		t.Errorf("got %d bytes sent before the end, want none", s.Sent())
	}
	if check.Must(t, write(smallMost)); s.Sent() < smallMost+4096 {
		t.Errorf("got %d bytes sent after a large frame, want both frames", s.Sent())
	}
	check.Must(t, errors.Join(write(512), s.End(t.Context(), c), write(512)))
	for i, want := range []Type{TypeDisk, TypeDisk, TypeDisk, TypeEnd, TypeDisk} {
		if got := check.Receive(t, types, "a frame"); got != want {
			t.Errorf("got frame %d of type %d, want %d", i, got, want)
		}
	}
}

func FuzzParseGrants(f *testing.F) {
	f.Add(make([]byte, 64), uint8(2))
	f.Fuzz(func(t *testing.T, payload []byte, disks uint8) {
		grants, err := parseGrants(payload, int(disks))
		if enough := len(payload) >= 32*int(disks); enough != (err == nil) || enough && len(grants) != int(disks) {
			t.Errorf("got %d grants and %v from %d bytes for %d disks", len(grants), err, len(payload), disks)
		}
	})
}

func TestQuotaLimitsWritesAndTheirData(t *testing.T) {
	var used Quota
	used.Add(DiskWrite{Length: 512, Data: make([]byte, 512)})
	used.Add(DiskWrite{Length: 4096})
	for limit, want := range map[Quota]bool{{3, 513}: true, {2, 513}: false, {3, 512}: false} {
		if got := used.Below(limit); got != want {
			t.Errorf("got %+v below %+v = %t, want %t", used, limit, got, want)
		}
	}
}
