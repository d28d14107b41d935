// Package trace logs the events that decide whether a packet may leave a host: the end of an epoch, the commit of a
// checkpoint, changes to the output buffer, and changes to the protection in the cluster state. It is used to verify
// output commit from outside (test/commit), and to examine single epochs. Tracing is off by default.
//
// Each line of a trace is one event in JSON. When the file reaches its size limit, it is renamed to <file>.1, which
// replaces the previous one, and a new file is started. Written events survive if the process is killed, but the last
// line may then be incomplete.
package trace

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"sync"
	"time"
)

// Kind is the type of an event.
type Kind string

// The kinds of events. Those of a primary or backup host carry the generation of its session.
const (
	Order     Kind = "order"     // this node saw a protection change in the cluster state
	Hold      Kind = "hold"      // primary: output is buffered from now on; the guest is paused
	Boundary  Kind = "boundary"  // primary: an epoch ended; the guest is paused
	Acked     Kind = "acked"     // primary: the backup host's commit arrived
	Released  Kind = "released"  // primary: the epoch's output was released
	Opened    Kind = "opened"    // primary: all output was released, and buffering stopped
	Cut       Kind = "cut"       // primary: buffered output was dropped, and the guest is isolated
	Committed Kind = "committed" // backup host: the checkpoint was applied; the commit is sent next
	Restored  Kind = "restored"  // backup host: the guest was resumed from this epoch's checkpoint
)

// Gone is the Phase of an Order event for a protection that has ended.
const Gone = "gone"

// Event is one entry of a trace.
type Event struct {
	// Time is the node's wall clock. For Hold and Boundary, it is read while the guest is paused.
	Time       time.Time `json:"time"`
	Node       string    `json:"node"`
	Kind       Kind      `json:"event"`
	Domain     string    `json:"domain"`
	Generation uint64    `json:"generation"`
	Epoch      uint64    `json:"epoch,omitempty"` // starts at 1 in each generation

	// Asked is when QEMU was told to pause the guest. It is set for Boundary only.
	Asked time.Time `json:"asked,omitzero"`
	// Queued means that the guest had not consumed all earlier input, so QEMU may have discarded one packet per NIC. It
	// is set for Boundary only.
	Queued bool `json:"queued,omitempty"`

	// The remaining fields are set for Order only.
	Index   uint64 `json:"index,omitempty"` // Raft log index, which orders the events of all nodes
	Phase   string `json:"phase,omitempty"`
	Mode    string `json:"mode,omitempty"`
	Wanted  string `json:"wanted_mode,omitempty"` // requested, but not yet in effect
	Primary string `json:"primary,omitempty"`
	Backup  string `json:"backup,omitempty"`
}

// maxLine is far larger than any event.
const maxLine = 64 << 10

// Read returns the events of one file in the order in which they were written. It ignores an incomplete last line. Any
// other malformed line is an error.
func Read(r io.Reader) ([]Event, error) {
	var out []Event
	in := bufio.NewScanner(r)
	in.Buffer(nil, maxLine)
	var bad error
	for n := 1; in.Scan(); n++ {
		if bad != nil {
			return nil, bad
		}
		var e Event
		if err := json.Unmarshal(in.Bytes(), &e); err != nil {
			bad = fmt.Errorf("trace: line %d: %w", n, err)
			continue
		}
		out = append(out, e)
	}
	return out, in.Err()
}

// maxFileSize is the size at which a file is rotated. A trace takes about twice this space at most.
const maxFileSize = 32 << 20

// Log writes events to a trace file. All methods of a nil Log do nothing.
type Log struct {
	path, node string
	log        *slog.Logger
	limit      int64

	mu   sync.Mutex // guards the fields below
	file *os.File   // nil after a write error, which stops the trace but never the caller
	size int64
}

// Open opens the trace at path for appending, or returns nil if path is empty. Write errors are reported to log.
func Open(path, node string, log *slog.Logger) (*Log, error) {
	if path == "" {
		return nil, nil
	}
	l := &Log{path: path, node: node, log: log, limit: maxFileSize}
	if err := l.openLocked(); err != nil {
		return nil, fmt.Errorf("trace: %w", err)
	}
	return l, nil
}

func (l *Log) openLocked() error {
	f, err := os.OpenFile(l.path, os.O_CREATE|os.O_APPEND|os.O_RDWR, 0o600)
	if err != nil {
		return err
	}
	st, err := f.Stat()
	if err == nil {
		l.file, l.size = f, st.Size()
		err = l.trimPartialLineLocked()
	}
	if err != nil {
		f.Close()
	}
	return err
}

// trimPartialLineLocked removes the incomplete last line that a killed process may have left.
func (l *Log) trimPartialLineLocked() error {
	last := make([]byte, 1)
	for ; l.size > 0; l.size-- {
		if _, err := l.file.ReadAt(last, l.size-1); err != nil {
			return err
		}
		if last[0] == '\n' {
			break
		}
	}
	return l.file.Truncate(l.size)
}

// Write appends an event. It fills in Node, and Time if that is zero.
func (l *Log) Write(e Event) {
	if l == nil {
		return
	}
	e.Node = l.node
	if e.Time.IsZero() {
		e.Time = time.Now()
	}

	line, err := json.Marshal(e)
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.file == nil {
		return
	}
	if err == nil && l.size > l.limit {
		err = l.rotateLocked()
	}
	if err == nil {
		_, err = l.file.Write(append(line, '\n'))
		l.size += int64(len(line)) + 1
	}
	if err != nil {
		l.log.Error("could not write the trace; tracing has stopped", "file", l.path, "err", err)
		_ = l.closeLocked()
	}
}

func (l *Log) rotateLocked() error {
	return errors.Join(l.closeLocked(), os.Rename(l.path, l.path+".1"), l.openLocked())
}

func (l *Log) closeLocked() error {
	if l.file == nil {
		return nil
	}
	err := l.file.Close()
	l.file = nil
	return err
}

// Close closes the trace file.
func (l *Log) Close() error {
	if l == nil {
		return nil
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.closeLocked()
}
