package sockets

import (
	"errors"
	"io"
	"net"
	"os"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hamgr/hamgr/test/check"
)

func pipeWith(t *testing.T, text string) (r, w *os.File) {
	t.Helper()
	r, w, err := os.Pipe()
	check.Must(t, err)
	t.Cleanup(func() { r.Close(); w.Close() })
	_, err = w.WriteString(text)
	check.Must(t, err)
	return r, w
}

func TestWhatHasArrivedIsReadAfterTheDeadline(t *testing.T) {
	for name, c := range map[string]struct {
		sent, want string
		closed     bool
		err        error
	}{
		"nothing":              {err: os.ErrDeadlineExceeded},
		"only other messages":  {sent: "ab", want: "ab", err: os.ErrDeadlineExceeded},
		"the awaited message":  {sent: "a!b", want: "a!"},
		"the end of the input": {sent: "a", want: "a", closed: true, err: io.EOF},
	} {
		r, w := pipeWith(t, c.sent)
		if c.closed {
			w.Close()
		}
		got := ""
		err := ReadUntil(r, time.Now().Add(-time.Second), func() (bool, error) {
			b := make([]byte, 1)
			n, err := r.Read(b)
			got += string(b[:n])
			return b[0] == '!', err
		})
		if got != c.want || !errors.Is(err, c.err) {
			t.Errorf("%s: got %q and %v, want %q and %v", name, got, err, c.want, c.err)
		}
	}
}

// recordedDeadline is a file whose deadline has no effect.
type recordedDeadline struct {
	*os.File
	at time.Time
}

func (r *recordedDeadline) SetReadDeadline(at time.Time) error {
	r.at = at
	return nil
}

func TestOnlyWaitingDataExtendsADeadline(t *testing.T) {
	for waiting, want := range map[string]time.Duration{"": time.Minute, "a flood": time.Minute + 1023*time.Millisecond} {
		file, _ := pipeWith(t, waiting)
		synctest.Test(t, func(t *testing.T) {
			r, began := &recordedDeadline{File: file}, time.Now()
			err := ReadUntil(r, began.Add(time.Minute), func() (bool, error) {
				time.Sleep(time.Until(r.at))
				return false, os.ErrDeadlineExceeded
			})
			if got := time.Since(began); got != want || !errors.Is(err, os.ErrDeadlineExceeded) {
				t.Errorf("%q: got %v after %v, want a timeout after %v", waiting, err, got, want)
			}
		})
	}
}

func TestClosedReaderIsNotSilent(t *testing.T) {
	r, _ := pipeWith(t, "")
	err := ReadUntil(r, time.Now(), func() (bool, error) {
		r.Close()
		return false, os.ErrDeadlineExceeded
	})
	if err == nil || errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("got %v, want the error of a closed file", err)
	}
}

func TestReaderWithoutADescriptorKeepsItsDeadline(t *testing.T) {
	r, _ := net.Pipe()
	reads := 0
	err := ReadUntil(r, time.Now(), func() (bool, error) {
		reads++
		_, err := r.Read(make([]byte, 1))
		return true, err
	})
	if reads != 1 || !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("got %v after %d reads, want one timeout", err, reads)
	}
}

// brokenReader has lost its descriptor.
type brokenReader struct{ recordedDeadline }

func (*brokenReader) SyscallConn() (syscall.RawConn, error) { return nil, syscall.EINVAL }

func TestReaderThatCannotBePolledIsNotSilent(t *testing.T) {
	results := []error{os.ErrDeadlineExceeded, syscall.EINVAL}
	err := ReadUntil(&brokenReader{}, time.Now(), func() (_ bool, err error) {
		err, results = results[0], results[1:]
		return false, err
	})
	if !errors.Is(err, syscall.EINVAL) {
		t.Errorf("got %v, want the error of the next read", err)
	}
}
