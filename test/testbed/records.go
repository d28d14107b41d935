package testbed

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/hamgr/hamgr/test/guest/ledger/server"
	"github.com/hamgr/hamgr/test/internal/runnotes"
)

// Records are what a guest writes to its disks, one after another, for a client that waits for each.
type Records struct {
	bed  *Bed
	addr string // the guest's address
	end  func()

	mu      sync.Mutex  // guards the fields below
	said    []time.Time // when the guest acknowledged each record
	missing time.Time   // when it acknowledged the first record that a failure has lost; zero if none was lost
	boot    string      // the last boot ID in server.DiskState
	booted  bool        // the guest has booted since the last call of Since
	latest  string      // the latest request and its outcome
}

// Record begins to ask the guest at addr for records. Stop is due.
func (b *Bed) Record(addr string) *Records {
	runnotes.Addf("load: one flushed record after another")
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

// answerTime is the time limit of one request. A guest that reboots forgets the requests that it has received, so the
// client would otherwise wait indefinitely.
const answerTime = 5 * time.Second

// next writes one more record if the contents of the disks are known, and otherwise reads them. It reports whether they
// are known afterwards.
func (r *Records) next(ctx context.Context, known bool) bool {
	quick, cancel := context.WithTimeout(ctx, r.bed.patience*answerTime)
	defer cancel()
	if !known {
		_, err := r.disk(quick, "/disk") // The comparison may take long, so first check that the guest responds.
		return err == nil && r.compare(ctx) == nil
	}
	s, err := r.disk(quick, fmt.Sprint("/disk/record?n=", r.written()+1))
	return err == nil && r.add(s) // After an error, the guest may come back with other disks.
}

// add notes a record, unless the guest has booted since the previous one.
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

// compare notes any lost records, and continues from the contents of the disks.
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

// Since reports whether the guest has booted since the last call. It also returns when the first lost record was
// acknowledged, or the zero time if none was lost.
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
	r.noteRequest(path + " is pending")
	err = r.bed.ask(ctx, r.addr, path, &s)
	r.noteRequest(fmt.Sprintf("%s has returned %v", path, err))
	return s, err
}

func (r *Records) noteRequest(text string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.latest = time.Now().Format(time.TimeOnly) + " " + text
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
			r.mu.Lock()
			defer r.mu.Unlock()
			return fmt.Errorf("the guest has written %d records, want %d (%s)", len(r.said), want, r.latest)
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
