package vnf

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/hamgr/hamgr/hamgr/vnf/talk"
)

// hostLink is a function's connection to the hamgr daemon on its host. It has one goroutine, and a second one while it
// is connected.
type hostLink struct {
	f        *Function
	name     string
	socket   string
	log      *slog.Logger
	tls      *peerTLS
	onReport func(Report)  // the program's Config.Report
	changed  chan struct{} // notified when status should be sent

	mu     sync.Mutex // guards status
	status talk.Function
}

// report forwards an event to hamgr, the log and the program.
func (j *hostLink) report(r Report) {
	j.mu.Lock()
	if r.Generation == j.status.Generation {
		j.status.Event, j.status.Error = string(r.Event), ""
		if r.Err != nil {
			j.status.Error = r.Err.Error()
		}
	}
	j.mu.Unlock()
	notify(j.changed)
	if r.Err == nil {
		j.log.Info(string(r.Event), "generation", r.Generation)
	} else {
		j.log.Warn(string(r.Event), "generation", r.Generation, "err", r.Err)
	}
	if j.onReport != nil {
		j.onReport(r)
	}
}

// reconnectInterval is the pause between two attempts to connect to hamgr.
const reconnectInterval = 500 * time.Millisecond

func (j *hostLink) run() {
	for last := ""; j.f.ctx.Err() == nil; {
		err := j.runSession()
		if err != nil && j.f.ctx.Err() == nil && err.Error() != last {
			last = err.Error()
			j.log.Warn("not connected to hamgr on this host; retrying", "err", err)
		}
		sleep(j.f.ctx, reconnectInterval)
	}
}

// runSession connects to hamgr, and then sends the status and follows orders until the connection ends.
func (j *hostLink) runSession() error {
	conn, err := j.connect()
	if err != nil {
		return err
	}
	defer conn.Close()
	defer context.AfterFunc(j.f.ctx, func() { conn.Close() })()
	ended := make(chan error, 1)
	go func() { ended <- j.readOrders(conn) }()
	out, tick := json.NewEncoder(conn), time.Tick(time.Second)
	for {
		if err := out.Encode(j.currentStatus()); err != nil {
			return err
		}
		select {
		case err := <-ended:
			return err
		case <-j.changed:
		case <-tick:
		}
	}
}

// connect opens hamgr's socket, and upgrades the HTTP connection to the protocol of package talk.
func (j *hostLink) connect() (io.ReadWriteCloser, error) {
	transport := &http.Transport{DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", j.socket)
	}}
	request, err := http.NewRequestWithContext(j.f.ctx, http.MethodPost, "http://hamgr"+talk.Path(j.name), http.NoBody)
	if err != nil {
		return nil, err
	}

	request.Header.Set("Connection", "Upgrade")
	request.Header.Set("Upgrade", talk.Upgrade)
	answer, err := transport.RoundTrip(request)
	if err != nil {
		return nil, err
	}
	if conn, ok := answer.Body.(io.ReadWriteCloser); ok && answer.StatusCode == http.StatusSwitchingProtocols {
		return conn, nil
	}
	defer answer.Body.Close()

	var why struct {
		Error struct{ Message, Advice string }
	}
	text, _ := io.ReadAll(io.LimitReader(answer.Body, 4096)) // A truncated body fails to parse below.
	if json.Unmarshal(text, &why) != nil || why.Error.Message == "" {
		return nil, fmt.Errorf("hamgr responded with %s; is it too old for network functions?", answer.Status)
	}
	return nil, errors.New(strings.Trim(why.Error.Message+"; "+why.Error.Advice, "; "))
}

func (j *hostLink) readOrders(conn io.Reader) error {
	for in := json.NewDecoder(conn); ; {
		var h talk.Host
		if err := in.Decode(&h); err != nil {
			return fmt.Errorf("the connection was closed: %w", err)
		}
		if h.Generation == 0 {
			j.log.Info("waiting to be protected; run hamgr protect " + j.name)
			continue
		}
		j.obey(h)
		notify(j.changed)
	}
}

func (j *hostLink) obey(h talk.Host) {
	j.mu.Lock()
	old := h.Generation < j.status.Generation
	j.mu.Unlock()
	if old {
		return
	}
	j.tls.setPeer(h.Peer)
	o := Order{Generation: h.Generation, Role: Backup}
	if h.Master {
		o.Role, o.Backup, o.Empty, o.Heir = Master, h.Backup, h.Empty, h.Heir
	}

	j.mu.Lock()
	if j.status.Generation != h.Generation { // before Obey, which may report immediately
		j.status.Generation, j.status.Event, j.status.Error = h.Generation, "", ""
	}
	j.status.Peer = h.Peer
	j.mu.Unlock()
	if err := j.f.Obey(o); err != nil {
		j.mu.Lock()
		defer j.mu.Unlock()
		j.status.Event, j.status.Error = "", err.Error()
	}
}

// currentStatus returns the status to send to hamgr. If a handler holds the function's lock for 100 ms, it returns the
// previous values.
func (j *hostLink) currentStatus() talk.Function {
	f := j.f
	locked := f.mu.TryLock()
	for i := 0; i < 100 && !locked; i++ {
		time.Sleep(time.Millisecond)
		locked = f.mu.TryLock()
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	if locked {
		s := f.stats()
		j.status.Serves, j.status.Whole, j.status.Waits = s.Serving, f.hasFullState(), f.blockedOnBackup()
		j.status.Stats = talk.Stats{
			Turns: s.Turns, Dropped: s.Dropped, Logged: s.Logged, Held: s.Held, Delay: s.Delay,
			Entries: s.Entries, Bytes: s.Bytes,
		}
		f.mu.Unlock()
	}
	return j.status
}
