package vnf

import (
	"bytes"
	"io"
	"net"
	"testing"
	"time"
)

// tape is a connection that replays a recorded log, and discards all writes.
type tape struct {
	io.Reader
	net.Conn
}

func (c tape) Read(p []byte) (int, error)  { return c.Reader.Read(p) }
func (c tape) Write(p []byte) (int, error) { return len(p), nil }
func (c tape) Close() error                { return nil }
func (c tape) SetDeadline(time.Time) error { return nil }
func (c tape) RemoteAddr() net.Addr        { return &net.TCPAddr{} }

// noted returns the log that a master sends to a passive backup.
func noted(t testing.TB, mode Mode, state Handler, turns func(f *Function)) []byte {
	f := New(state, Config{Mode: mode, Version: "1"})
	f.mu.Lock()
	f.stopped = nil
	f.mu.Unlock()
	l := &link{Context: t.Context(), replay: mode == Replay}
	hello := hello{Protocol: protocolVersion, Generation: 1, Version: "1", Records: 1}
	for _, table := range f.tables {
		hello.Tables = append(hello.Tables, table.schema())
	}
	f.master = master{link: l, syncedAt: 1, sent: 1, pending: jsonRecord(recordHello, hello)}
	f.log(recordCopied, nil)
	turns(f)
	return f.pending
}

// FuzzLog feeds a damaged log to a backup, which may reject it but must not crash.
func FuzzLog(f *testing.F) {
	packets := func(f *Function) {
		for i := range 3 {
			f.Handle([]byte{0, 0, 0, byte(i)})
		}
	}
	for _, mode := range []Mode{Buffer, Replay} {
		f.Add(noted(f, mode, &ports{}, packets))
	}
	f.Add(noted(f, Buffer, &texts{}, packets))
	f.Fuzz(func(t *testing.T, log []byte) {
		for _, state := range []Handler{&ports{}, &texts{}} {
			var last Report
			side := New(state, Config{Version: "1", Report: func(r Report) { last = r }})
			_ = side.Obey(Order{Generation: 1, Role: Backup})
			side.follow(tape{Reader: bytes.NewReader(log)})
			side.Close()
			if last.Event == Serving {
				t.Error("a log has made this side the master")
			}
		}
	})
}

// texts has tables whose types are hard to decode.
type texts struct{ all Table[string, record] }

func (s *texts) Packet(t Turn, p []byte) {
	s.all.Put(t, string(p), record{Name: "name", Secret: p, On: true})
	s.all.Delete(t, string(p[:1]))
}

// TestNoted checks that the seed logs of FuzzLog are valid. Otherwise fuzzing would find nothing.
func TestNoted(t *testing.T) {
	for _, mode := range []Mode{Buffer, Replay} {
		state := ports{}
		log := noted(t, mode, &ports{}, func(f *Function) { f.Handle([]byte{0, 0, 0, 7}) })
		var reports []Event
		side := New(&state, Config{Version: "1", Report: func(r Report) { reports = append(reports, r.Event) }})
		_ = side.Obey(Order{Generation: 1, Role: Backup})
		side.follow(tape{Reader: bytes.NewReader(log)})
		side.Close()
		if len(state.byClient.entries) != 1 || len(reports) != 2 || reports[0] != Copied || reports[1] != Lost {
			t.Errorf("%s: got the reports %v and the entries %v, want Copied, Lost and one entry",
				mode, reports, state.byClient.entries)
		}
	}
}
