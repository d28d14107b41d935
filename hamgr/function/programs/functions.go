// Package programs looks after the network functions of this host.
// It compares what the cluster has agreed on with what each says of itself, gives it orders, and has the service's address where the function
// serves.
//
//	functions.go  the programs, and the goroutine that looks after them
//	about.go      what the host answers about them
//	duty.go       what is to be done for one; it asks nobody
//	meet.go       how the two sides of a function find each other
//	address.go    the addresses of services
//
// One goroutine follows the agreed state, and one measures. Each program's connection has one that reads and one that writes, and there is one more while the managers are told something.
package programs

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/google/uuid"

	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/hosts"
	"github.com/hamgr/hamgr/hamgr/internal/history"
	"github.com/hamgr/hamgr/hamgr/vnf/talk"
	"github.com/hamgr/hamgr/internal/wait"
)

// space is for the UUIDs of functions.
var space = uuid.MustParse("7c0e2f3a-5b64-4a8e-9a3b-0f5f6b1f1c55")

// UUID is that of a function, on all hosts.
func UUID(name string) string { return uuid.NewSHA1(space, []byte(name)).String() }

const (
	lookEvery = time.Second
	// soon is for what is about to change without a word: a lease that comes, a host that answers.
	soon = 20 * time.Millisecond
)

// Functions are those of this host, which asks them before its agent.
type Functions struct {
	agent hosts.Host // answers about guests

	node    *node.Node
	began   time.Time
	changed chan struct{}

	hour     history.Hour
	measured map[string]apiv1.Stats // in its last step

	mu  sync.Mutex // guards what follows; never held while waiting
	all map[string]*one
}

// one is what this process knows of a function. Only Run's goroutine places its address.
type one struct {
	conn    *conn // nil: its program is not connected
	last    talk.Function
	known   bool      // it has been connected
	left    time.Time // when it was not any more
	lone    time.Time // since when its output waits for a backup that is gone
	sent    talk.Host // the newest order
	sentAt  time.Time
	greeted bool      // it has heard that somebody has to protect it
	kept    uint64    // the generation in which it was known to have entries
	busy    bool      // the managers are being told something
	begins  bool      // its program has connected since the last look
	anew    bool      // that program was restarted while nobody else had its entries, and people have not heard of it
	told    core.Kind // the last remark for people, and its generation
	toldOf  uint64
	pair    meeting

	place   place     // what it has here
	placed  time.Time // when that was seen to last
	moving  bool      // that is being changed
	problem string    // of that
}

// conn is a program's connection.
type conn struct {
	io.ReadWriteCloser
	orders chan talk.Host // the newest one that has not been sent
}

// send does not wait for the program. The caller holds Functions.mu.
func (c *conn) send(h talk.Host) {
	select {
	case <-c.orders:
	default:
	}
	c.orders <- h
}

// pass gives the program its orders, one after the other, until the connection ends.
func (c *conn) pass() {
	for out := json.NewEncoder(c); ; {
		h, more := <-c.orders
		if !more || out.Encode(h) != nil {
			return
		}
	}
}

// New has nothing until Run.
func New(n *node.Node, guests hosts.Host) *Functions {
	return &Functions{agent: guests, node: n, began: time.Now(), changed: make(chan struct{}, 1), all: map[string]*one{}}
}

func (f *Functions) pulse() {
	wait.Notify(f.changed)
}

// ErrTwice is for a second program of a function on one host.
var ErrTwice = errors.New("a program for this function is already connected")

// ServeFunction follows what a program of this host says, until its connection ends.
func (f *Functions) ServeFunction(name string, c io.ReadWriteCloser) (err error) {
	defer func() {
		f.node.Log.Warn("the program of a network function disconnected", "function", name, "err", err)
	}()
	f.mu.Lock()
	x := f.one(name)
	if x.conn != nil {
		f.mu.Unlock()
		return ErrTwice
	}
	x.conn, x.last, x.sent, x.greeted = &conn{c, make(chan talk.Host, 1)}, talk.Function{}, talk.Host{}, false
	x.begins = true
	go x.conn.pass()
	f.mu.Unlock()
	defer f.left(x)
	for in := json.NewDecoder(c); ; {
		var said talk.Function
		if err := in.Decode(&said); err != nil {
			return err
		}
		f.hear(x, said)
	}
}

func (f *Functions) hear(x *one, said talk.Function) {
	f.mu.Lock()
	defer f.mu.Unlock()
	news := !x.known || said.Generation != x.last.Generation || said.Event != x.last.Event || said.Serves != x.last.Serves || said.Peer != x.last.Peer || said.Error != x.last.Error || said.Waits != x.last.Waits
	switch {
	case !said.Waits:
		x.lone = time.Time{}
	case x.lone.IsZero():
		x.lone = time.Now()
	}
	x.last, x.known = said, true
	if news {
		f.pulse()
	}
}

func (f *Functions) left(x *one) {
	f.mu.Lock()
	defer f.mu.Unlock()
	x.conn.Close()
	close(x.conn.orders)
	x.conn, x.left = nil, time.Now()
	f.pulse()
}

// one is for callers that hold mu.
func (f *Functions) one(name string) *one {
	x := f.all[name]
	if x == nil {
		x = &one{left: f.began}
		f.all[name] = x
	}
	return x
}

// Run looks after the functions until ctx ends. They go on without it.
func (f *Functions) Run(ctx context.Context) {
	var work sync.WaitGroup
	defer work.Wait()
	defer f.close()
	work.Go(func() { f.hour.Follow(ctx, f.measure) })
	f.node.Follow(ctx, f.changed, func(s core.State) time.Duration {
		again := lookEvery
		for _, name := range f.concerned(s) {
			if f.look(ctx, s, name, &work) {
				again = soon
			}
		}
		return again
	})
}

// close ends the connections, so that those in Serve return.
func (f *Functions) close() {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, x := range f.all {
		if x.conn != nil {
			x.conn.Close()
		}
	}
}

func (f *Functions) concerned(s core.State) []string {
	f.mu.Lock()
	defer f.mu.Unlock()
	names := slices.Collect(maps.Keys(f.all))
	for name, p := range s.Protections {
		if p.Function && f.all[name] == nil && (p.Primary == f.node.Name || p.Backup == f.node.Name) {
			f.one(name)
			names = append(names, name)
		}
	}
	return names
}

// look does what is to be done for one function now. again says that more is about to come.
func (f *Functions) look(ctx context.Context, s core.State, name string, work *sync.WaitGroup) (again bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	x := f.all[name]
	if p, protected := s.Protections[name]; protected && !p.Function {
		return false // a guest has its name
	}
	p := x.program(time.Now())
	if x.begins && p.here { // what its program says first shows whether it is another one
		x.begins = false
		o := s.Protections[name]
		x.anew = !p.Whole && o.Primary == f.node.Name && o.Phase != core.Protected && (x.kept > 0 || o.OutputFenced)
	}
	p.anew = x.anew
	h, c := duty(f.node.Name, s, name, p)
	if x.last.Whole {
		x.kept = max(x.kept, x.last.Generation)
	}
	if c.Kind != "" && !x.busy && !x.repeats(c) {
		x.busy = true
		work.Go(func() { f.tell(ctx, x, c) })
	}
	if p.here {
		again = f.order(ctx, s, name, x, h, work)
	}
	f.settle(s, name, x, p, work)
	return again || x.busy
}

// here says that the program is connected, and has said what it is. The caller holds mu.
func (x *one) here() bool { return x.conn != nil && x.last.Certificate != "" }

// program is for callers that hold mu.
func (x *one) program(now time.Time) program {
	p := program{here: x.here(), known: x.known, Function: x.last}
	if !p.here {
		p.away = now.Sub(x.left)
	}
	if !x.lone.IsZero() {
		p.lone = max(1, now.Sub(x.lone))
	}
	if x.sent.Generation > x.last.Generation {
		p.mute = now.Sub(x.sentAt)
	}
	return p
}

// repeats says that people have heard it.
func (x *one) repeats(c core.Command) bool {
	return c.Kind == core.Trouble && !x.anew && x.told == c.Kind && x.toldOf == c.Generation
}

// tellTimeout bounds how long the managers are told something. It is told again if it still holds.
const tellTimeout = 5 * time.Second

func (f *Functions) tell(ctx context.Context, x *one, c core.Command) {
	ctx, cancel := context.WithTimeout(ctx, tellTimeout)
	defer cancel()
	c.Time = time.Now()
	err := f.node.Tell(ctx, c)
	if core.Refused(err) { // it was decided on an old state, which this host is about to hear of
		_ = wait.Sleep(ctx, soon)
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	x.busy = false
	if err == nil && c.Kind == core.Trouble {
		x.told, x.toldOf, x.anew = c.Kind, c.Generation, false
	}
	f.pulse()
}

// order sends the order that the program does not follow yet. To begin to serve takes this host's lease: without one, what it knows may be old. The
// caller holds mu.
func (f *Functions) order(ctx context.Context, s core.State, name string, x *one, h talk.Host, work *sync.WaitGroup) (again bool) {
	met := x.pair.in(h.Generation)
	h.Peer = met.peer
	switch {
	case h.Generation == 0: // it goes on as it is
		if _, protected := s.Protections[name]; protected || x.greeted || x.last.Generation > 0 {
			return false
		}
		x.greeted = true // that it waits for somebody
	case h.Generation < x.last.Generation: // this state is old
		return false
	case h.Generation == x.last.Generation && (h.Master || h.Peer == x.last.Peer):
		return false
	case h.Generation == x.sent.Generation && (h.Master || h.Peer == x.sent.Peer):
		return false
	case h.Master && !x.last.Serves && !f.node.Leased(s):
		return true
	}
	if p := s.Protections[name]; h.Master && p.Backup != "" {
		if met.address == "" {
			f.meet(ctx, s, name, x, h.Generation, work)
			return false
		}
		h.Backup = met.address
	}
	x.sent, x.sentAt = h, time.Now()
	if h.Master { // it may serve before it says so
		x.kept = max(x.kept, h.Generation)
	}
	x.conn.send(h)
	return false
}

// settle has the service's address here while the function serves here. The caller holds mu.
func (f *Functions) settle(s core.State, name string, x *one, p program, work *sync.WaitGroup) {
	want := place{p.Address, p.Device}
	if !p.serves() {
		want = place{}
	}
	if x.moving || want == x.place && (want == place{} || time.Since(x.placed) < lookEvery) {
		return
	}
	x.moving = true
	old, forever := x.place, s.Protections[name].Backup == ""
	work.Go(func() {
		err := move(old, want, forever)
		f.mu.Lock()
		defer f.mu.Unlock()
		x.moving, x.place, x.placed = false, want, time.Now()
		before := x.problem
		if x.problem = ""; err != nil {
			x.problem = err.Error()
		}
		if err != nil && x.problem != before {
			f.node.Log.Error("could not update the address of a network function", "function", name, "err", err)
		}
	})
}
