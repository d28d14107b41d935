package wire

import (
	"bytes"
	"errors"
	"io"
	"math/rand/v2"
	"net"
	"reflect"
	"slices"
	"testing"

	"github.com/hamgr/hamgr/test/check"
)

// TestDisk: writes arrive in their order, in frames of a limited size, and between the frames of a
// checkpoint that is on its way.
func TestDisk(t *testing.T) {
	ours, theirs := check.Pipe()
	defer theirs.Close()
	s, r := NewSender(ours), NewReceiver(theirs)
	var want []DiskWrite
	for n := range 400 {
		w := DiskWrite{Disk: n % 3, Offset: uint64(n) << 33, Length: uint64(n) << 8}
		if n%4 != 0 {
			w.Data = bytes.Repeat([]byte{byte(n)}, int(w.Length))
		}
		want = append(want, w)
	}
	want = append(want, DiskWrite{Length: MaxDiskWrite, Data: make([]byte, MaxDiskWrite)})
	sent := make(chan error, 2)
	go func() { sent <- s.Disk(t.Context(), 7, want) }()
	go func() {
		c := NewCheckpoint()
		c.Reset(6)
		c.DiskWrites = 5
		s.Begin(c)
		for n := range uint64(2000) {
			c.Add(0, n*PageSize, make([]byte, PageSize))
		}
		c.SetDeviceState([]byte("state"))
		sent <- s.Ship(t.Context(), c)
	}()
	pages, ended := 0, false
	for len(want) > 0 || !ended {
		f, err := r.Next()
		if err != nil {
			t.Fatal(err)
		}
		switch f.Type {
		case TypePages:
			err = ParsePages(f.Payload, func(Page) error { pages++; return nil })
		case TypeEnd:
			ended = true
			if f.DiskWrites != 5 || f.Epoch != 6 || f.Count != 2000 || pages != 2000 {
				t.Errorf("%d pages, %+v", pages, f)
			}
		case TypeDisk:
			if f.Epoch != 7 || len(f.Payload) > diskPayloadLimit {
				t.Errorf("%d bytes of epoch %d", len(f.Payload), f.Epoch)
			}
			err = ParseDisk(f.Payload, func(w DiskWrite) error {
				x := want[0]
				if want = want[1:]; w.Disk != x.Disk || w.Offset != x.Offset || w.Length != x.Length || !bytes.Equal(w.Data, x.Data) || (w.Data == nil) != (x.Data == nil) {
					t.Errorf("%d bytes at %d of disk %d, want %d at %d of %d", w.Length, w.Offset, w.Disk, x.Length, x.Offset, x.Disk)
				}
				return nil
			})
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	if err := errors.Join(check.Receive(t, sent, "all is sent"), check.Receive(t, sent, "all is sent")); err != nil {
		t.Error(err)
	}
	if err := s.Disk(t.Context(), 7, []DiskWrite{{Length: MaxDiskWrite + 1, Data: make([]byte, MaxDiskWrite+1)}}); err == nil {
		t.Error("a write that is too long was sent")
	}
}

// TestNothingAfterHalfAFrame: when one of those who share the connection breaks off, the others' frames would be
// taken for the rest of its own.
func TestNothingAfterHalfAFrame(t *testing.T) {
	conn := &half{}
	w := &writer{conn: conn}
	if err := w.write(make([]byte, 100)); !errors.Is(err, io.ErrShortWrite) {
		t.Errorf("half a frame: %v", err)
	}
	if err := w.write(make([]byte, 100)); !errors.Is(err, io.ErrShortWrite) || conn.calls != 1 {
		t.Errorf("after half a frame: %v, %d writes", err, conn.calls)
	}
}

// half writes half of what it gets.
type half struct {
	net.Conn
	calls int
}

func (h *half) Write(p []byte) (int, error) {
	h.calls++
	return len(p) / 2, io.ErrShortWrite
}

// TestDisksBeforeTheLayout: the disks are copied first.
func TestDisksBeforeTheLayout(t *testing.T) {
	ours, theirs := check.Pipe()
	defer theirs.Close()
	s, r := NewSender(ours), NewReceiver(theirs)
	go func() {
		s.Disk(t.Context(), 0, []DiskWrite{{Length: 5}})
		s.Layout(Layout{Blocks: []Block{{Name: "pc.ram", Size: 4096}}})
	}()
	if f, err := r.Next(); err != nil || f.Type != TypeDisk {
		t.Errorf("%+v, %v", f, err)
	}
	if f, err := r.Next(); err != nil || f.Type != TypeLayout || len(f.Layout.Blocks) != 1 || f.Layout.Blocks[0].Size != 4096 {
		t.Errorf("%+v, %v", f, err)
	}
}

// FuzzParseDisk: no record has more data than its payload.
func FuzzParseDisk(f *testing.F) {
	f.Add(AppendDiskWrite(AppendDiskWrite(nil, DiskWrite{Length: 3, Data: []byte("abc")}), DiskWrite{Disk: 1, Length: 1 << 40}))
	f.Fuzz(func(t *testing.T, p []byte) {
		ParseDisk(p, func(w DiskWrite) error {
			if w.Data != nil && uint64(len(w.Data)) != w.Length {
				t.Errorf("%d bytes, %d of data", w.Length, len(w.Data))
			}
			return nil
		})
	})
}

// TestSums: a question about a disk arrives, and the answer comes back.
func TestSums(t *testing.T) {
	primary, backup := check.Pipe()
	defer primary.Close()
	defer backup.Close()
	s, r := NewSender(primary), NewReceiver(backup)
	want := Sums{Disk: 1, Offset: 3 * SumBlock, Sums: []Sum{SumOf([]byte("a")), SumOf(make([]byte, 9)), SumOf([]byte("b"))}}
	if want.Sums[1] != (Sum{}) || want.Sums[0] == want.Sums[2] {
		t.Errorf("sums %x", want.Sums)
	}
	sent := make(chan error, 1)
	go func() { sent <- s.Sums(t.Context(), want) }()
	f, err := r.Next()
	if err = errors.Join(err, check.Receive(t, sent, "the checksums are sent")); err != nil || f.Type != TypeSums || !reflect.DeepEqual(f.Sums, want) {
		t.Fatalf("%+v, %v", f, err)
	}
	go func() { sent <- r.Differ([]bool{true, false, true}) }()
	got, err := s.Differ(t.Context())
	if err = errors.Join(err, check.Receive(t, sent, "the answer is sent")); err != nil || !slices.Equal(got, []bool{true, false, true}) {
		t.Errorf("%v, %v", got, err)
	}
}

// TestFileAsDisk: whatever part of a write has arrived when the backup ends, the last version or the new one is there as a whole.
func TestFileAsDisk(t *testing.T) {
	random := rand.New(rand.NewPCG(3, 4))
	disk := make([]byte, FileDisk)
	if _, err := ReadFile(bytes.NewReader(disk)); !errors.Is(err, ErrCorrupt) {
		t.Errorf("an empty disk has a file: %v", err)
	}
	apply := func(w DiskWrite, part int) {
		if w.Data == nil {
			clear(disk[w.Offset:][:w.Length])
			return
		}
		copy(disk[w.Offset:], w.Data[:part])
	}
	var last []byte
	for session := range 3 {
		for number := uint64(1); number <= 20; number++ {
			next := make([]byte, 1+random.IntN(20000))
			for at := range next {
				next[at] = byte(random.Uint32())
			}
			writes, err := FileWrites(0, number, next)
			if err != nil {
				t.Fatal(err)
			}
			if number > 1 {
				apply(writes[0], random.IntN(len(writes[0].Data)))
				if got, err := ReadFile(bytes.NewReader(disk)); err != nil || !bytes.Equal(got, last) {
					t.Fatalf("session %d, version %d in part: %d bytes, not the last version's %d, %v", session, number, len(got), len(last), err)
				}
			}
			for _, w := range writes {
				apply(w, len(w.Data))
			}
			if got, err := ReadFile(bytes.NewReader(disk)); err != nil || !bytes.Equal(got, next) {
				t.Fatalf("session %d, version %d: another one is there, %v", session, number, err)
			}
			last = next
		}
	}
	if _, err := FileWrites(0, 1, make([]byte, MaxDiskWrite)); err == nil {
		t.Error("a file that has no room was taken")
	}
}

func TestSplitZeroes(t *testing.T) {
	ones, zeroes := bytes.Repeat([]byte{1}, 2*SumBlock), make([]byte, 2*SumBlock)
	data := slices.Concat(ones, zeroes, []byte{0, 1})
	want := []DiskWrite{
		{Disk: 1, Offset: 512, Length: 2 * SumBlock, Data: ones},
		{Disk: 1, Offset: 512 + 2*SumBlock, Length: 2 * SumBlock},
		{Disk: 1, Offset: 512 + 4*SumBlock, Length: 2, Data: []byte{0, 1}},
	}
	if got := SplitZeroes(DiskWrite{Disk: 1, Offset: 512, Length: uint64(len(data)), Data: data}); !reflect.DeepEqual(got, want) {
		t.Errorf("got %d parts, want data, a hole and data", len(got))
	}
	if got := SplitZeroes(want[1]); !reflect.DeepEqual(got, want[1:2]) {
		t.Errorf("got %+v, want the hole unchanged", got)
	}
}

func TestHandoverIsNotACommit(t *testing.T) {
	if !HandoverOf("a").IsHandover() || (Moment{Session: "a", Epoch: 1}).IsHandover() {
		t.Error("a handover cannot be told from the first commit")
	}
}
