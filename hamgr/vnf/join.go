package vnf

import (
	"cmp"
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
	"unicode"

	"github.com/hamgr/hamgr/hamgr/vnf/talk"
	"github.com/hamgr/hamgr/internal/wait"
)

// DefaultPort is Config.Port if that is 0.
const DefaultPort = 7500

// DefaultSocket is Config.Socket if that is empty.
const DefaultSocket = "/run/hamgr/hamgr.sock"

const nameMost = 64

// Join makes a function that hamgr looks after. Start the same program on two hosts or more, and order
//
//	hamgr protect NAME
//
// hamgr on each host tells its side whether it serves, and gives the service's address to the host where it does. The log between the sides is
// encrypted. Until somebody has ordered that, the function does not serve. It outlives a restart of hamgr, and waits for it for as long as
// it takes. Only root can join.
func Join(name string, state any, c Config) (*Function, error) {
	switch {
	case name == "" || len(name) > nameMost || strings.ContainsFunc(name, notInNames):
		return nil, fmt.Errorf("vnf: %.80q is not a valid function name: use at most %d letters, digits and punctuation marks, such as dhcp", name, nameMost)
	case c.Device != "" && !c.Address.IsValid():
		return nil, fmt.Errorf("vnf: %s has the device %s, but no address", name, c.Device)
	}
	c.Port, c.Socket = cmp.Or(c.Port, DefaultPort), cmp.Or(c.Socket, DefaultSocket)
	if c.Log == nil {
		c.Log = slog.Default()
	}
	p, err := newPair()
	if err != nil {
		return nil, err
	}
	ln, err := net.Listen("tcp", fmt.Sprintf(":%d", c.Port))
	if err != nil {
		return nil, fmt.Errorf("vnf: %s cannot listen for its peer (each function on a host needs its own port, Config.Port): %w", name, err)
	}
	j := &joined{name: name, pair: p, socket: c.Socket, log: c.Log.With("function", name), news: make(chan struct{}, 1), told: c.Report}
	j.about = talk.Function{Address: c.Address, Device: c.Device, Port: c.Port, Certificate: p.own}
	c.Listener, c.Dial, c.Report = p.listener(ln), p.dial, j.report
	j.f = New(state, c)
	if j.about.Version = j.f.config.Version; len(j.about.Version) > nameMost { // all that is known of the program's modules
		j.about.Version = fingerprint([]byte(j.about.Version))[:12]
	}
	go j.run()
	return j.f, nil
}

func notInNames(r rune) bool { return !unicode.IsGraphic(r) || unicode.IsSpace(r) || r == '/' }

// joined is a function's connection to hamgr on its host. It has one goroutine, and another one while it is connected.
type joined struct {
	f      *Function
	name   string
	socket string
	log    *slog.Logger
	pair   *pair
	told   func(Report)
	news   chan struct{}

	mu    sync.Mutex // guards about
	about talk.Function
}

func (j *joined) report(r Report) {
	j.mu.Lock()
	if r.Generation == j.about.Generation {
		j.about.Event, j.about.Error = string(r.Event), ""
		if r.Err != nil {
			j.about.Error = r.Err.Error()
		}
	}
	j.mu.Unlock()
	j.tell()
	if r.Err == nil {
		j.log.Info(string(r.Event), "generation", r.Generation)
	} else {
		j.log.Warn(string(r.Event), "generation", r.Generation, "err", r.Err)
	}
	if j.told != nil {
		j.told(r)
	}
}

func (j *joined) tell() {
	wait.Notify(j.news)
}

// again is the time between two attempts to reach hamgr.
const again = 500 * time.Millisecond

func (j *joined) run() {
	for last := ""; j.f.life.Err() == nil; {
		err := j.talk()
		if err != nil && j.f.life.Err() == nil && err.Error() != last {
			last = err.Error()
			j.log.Warn("not connected to hamgr on this host; retrying", "err", err)
		}
		select {
		case <-j.f.life.Done():
		case <-time.After(again):
		}
	}
}

// talk follows hamgr's orders until the connection ends.
func (j *joined) talk() error {
	conn, err := j.connect()
	if err != nil {
		return err
	}
	defer conn.Close()
	defer context.AfterFunc(j.f.life, func() { conn.Close() })()
	ended := make(chan error, 1)
	go func() { ended <- j.listen(conn) }()
	out, tick := json.NewEncoder(conn), time.NewTicker(time.Second)
	defer tick.Stop()
	for {
		if err := out.Encode(j.standing()); err != nil {
			return err
		}
		select {
		case err := <-ended:
			return err
		case <-j.news:
		case <-tick.C:
		}
	}
}

func (j *joined) connect() (io.ReadWriteCloser, error) {
	way := &http.Transport{DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", j.socket)
	}}
	ask, err := http.NewRequestWithContext(j.f.life, http.MethodPost, "http://hamgr"+talk.Path(j.name), http.NoBody)
	if err != nil {
		return nil, err
	}
	ask.Header.Set("Connection", "Upgrade")
	ask.Header.Set("Upgrade", talk.Upgrade)
	answer, err := way.RoundTrip(ask)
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
	text, _ := io.ReadAll(io.LimitReader(answer.Body, 4096))
	if json.Unmarshal(text, &why) != nil || why.Error.Message == "" {
		return nil, fmt.Errorf("hamgr responded with %s; is it too old for network functions?", answer.Status)
	}
	return nil, errors.New(strings.Trim(why.Error.Message+"; "+why.Error.Advice, "; "))
}

func (j *joined) listen(conn io.Reader) error {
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
		j.tell()
	}
}

func (j *joined) obey(h talk.Host) {
	j.mu.Lock()
	old := h.Generation < j.about.Generation
	j.mu.Unlock()
	if old {
		return
	}
	j.pair.meet(h.Peer)
	o := Order{Generation: h.Generation, Role: Backup}
	if h.Master {
		o.Role, o.Backup, o.Empty, o.Heir = Master, h.Backup, h.Empty, h.Heir
	}
	j.mu.Lock()
	if j.about.Generation != h.Generation { // reports about it may come at once
		j.about.Generation, j.about.Event, j.about.Error = h.Generation, "", ""
	}
	j.about.Peer = h.Peer
	j.mu.Unlock()
	if err := j.f.Obey(o); err != nil {
		j.mu.Lock()
		defer j.mu.Unlock()
		j.about.Event, j.about.Error = "", err.Error()
	}
}

// standing is how this side has got on. While a handler hangs, the figures are those of before.
func (j *joined) standing() talk.Function {
	f, looked := j.f, false
	for range 100 {
		if looked = f.mu.TryLock(); looked {
			break
		}
		time.Sleep(time.Millisecond)
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	if looked {
		s := f.stats()
		j.about.Serves, j.about.Whole, j.about.Waits = s.Serving, f.knows(), f.waits()
		j.about.Stats = talk.Stats{Turns: s.Turns, Dropped: s.Dropped, Logged: s.Logged, Held: s.Held, Delay: s.Delay, Entries: s.Entries, Bytes: s.Bytes}
		f.mu.Unlock()
	}
	return j.about
}
