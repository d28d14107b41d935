package testbed

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/hamgr/hamgr/test/guest/ledger/server"
)

// Records are what a guest writes to its disks, one after another, for a client that waits for each.
type Records struct {
	bed  *Bed
	addr string // of the guest
	end  func()

	mu      sync.Mutex  // guards what follows
	said    []time.Time // when the guest has called each record written
	missing time.Time   // when it had called the first one written that the disks lacked after a failure; zero: they had all
	boot    string      // server.DiskState's
	booted  bool        // the guest has
}

// Record begins to ask the guest at addr for records. Stop is due.
func (b *Bed) Record(addr string) *Records {
	ctx, cancel := context.WithCancel(context.Background())
	r, done := &Records{bed: b, addr: addr}, make(chan struct{})
	r.end = func() { cancel(); <-done }
	go func() {
		defer close(done)
		for known := true; ctx.Err() == nil; time.Sleep(10 * time.Millisecond) {
			known = r.next(ctx, known)
		}
	}()
	return r
}

// answerTime is for one request. A guest that is booted again knows nothing of a request that it had received before, and
// the client's connection would wait in silence.
const answerTime = 5 * time.Second

// next asks for one more record, or, unless known, for what the disks have. It reports whether that is known afterwards.
func (r *Records) next(ctx context.Context, known bool) bool {
	quick, cancel := context.WithTimeout(ctx, r.bed.patience*answerTime)
	defer cancel()
	if !known {
		_, err := r.disk(quick, "/disk") // the comparison may take long, so it is asked only of a guest that answers
		return err == nil && r.compare(ctx) == nil
	}
	s, err := r.disk(quick, fmt.Sprint("/disk/record?n=", r.written()+1))
	return err == nil && r.add(s) // else it may have other disks when it answers again
}

// add notes a record, unless the guest has booted since the one before.
func (r *Records) add(s server.DiskState) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.boot != "" && r.boot != s.Boot {
		return false
	}
	r.boot, r.said = s.Boot, append(r.said, time.Now())
	return true
}

func (r *Records) written() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.said)
}

// compare goes on from what the disks have.
func (r *Records) compare(ctx context.Context) error {
	s, err := r.disk(ctx, "/disk/records")
	if err != nil {
		return err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.boot, r.booted = s.Boot, r.booted || r.boot != "" && r.boot != s.Boot
	if s.Records < len(r.said) {
		if first := r.said[s.Records]; r.missing.IsZero() || first.Before(r.missing) {
			r.missing = first
		}
		r.said = r.said[:s.Records]
	}
	return nil
}

// Since says what has become of the guest since it was asked last: whether it has booted, and when it had called the first record
// written that its disks lacked then; zero: they had all.
func (r *Records) Since() (booted bool, missing time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	booted, missing = r.booted, r.missing
	r.booted, r.missing = false, time.Time{}
	return booted, missing
}

// Stop ends the client.
func (r *Records) Stop() { r.end() }

func (r *Records) disk(ctx context.Context, path string) (s server.DiskState, err error) {
	err = r.bed.ask(ctx, r.addr, path, &s)
	return s, err
}

// IOErrors returns how many of the guest's requests have failed since it booted, or since Adopt.
func (r *Records) IOErrors(ctx context.Context) (int, error) {
	s, err := r.disk(ctx, "/disk")
	return s.IOErrors, err
}

// Adopt makes a guest that has seen I/O errors accept its disks as they are. Its records must still be complete.
func (r *Records) Adopt(ctx context.Context) error {
	_, err := r.disk(ctx, "/disk/adopt")
	return err
}

// More waits for some more records.
func (r *Records) More(ctx context.Context, n int64) error {
	ctx, cancel := context.WithTimeout(ctx, r.bed.patience*time.Minute)
	defer cancel()
	for want := r.written() + int(n); r.written() < want; {
		select {
		case <-ctx.Done():
			return fmt.Errorf("the guest has written %d records, want %d", r.written(), want)
		case <-time.After(10 * time.Millisecond):
		}
	}
	return nil
}

// Check compares the guest's disks with its memory, and with what it has called written.
func (r *Records) Check(ctx context.Context) (s server.DiskState, err error) {
	if _, at := r.Since(); !at.IsZero() {
		return s, fmt.Errorf("the disks lacked a record that the guest had called written at %s", at.Format(time.StampMilli))
	}
	said := r.written()
	if s, err = r.disk(ctx, "/disk/records"); err != nil {
		return s, err
	}
	if s.Records < said {
		return s, fmt.Errorf("the disks have %d records, and the guest has called %d written", s.Records, said)
	}
	records := s.Records
	s, err = r.CheckBlocks(ctx)
	s.Records = records
	return s, err
}

// CheckBlocks compares the guest's disks with its memory only. Unlike Check, it also holds after a rollback.
func (r *Records) CheckBlocks(ctx context.Context) (s server.DiskState, err error) {
	if s, err = r.disk(ctx, "/disk/check"); err == nil && (s.Disks == 0 || s.Bad > 0) {
		err = fmt.Errorf("the disks are not what the guest wrote: %+v", s)
	}
	return s, err
}
