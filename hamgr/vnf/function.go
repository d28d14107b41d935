package vnf

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"net"
	"net/netip"
	"reflect"
	"runtime/debug"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// Handler is a network function to which packets come by Function.Handle. A server with sockets of its own uses Function.Do.
type Handler interface {
	// Packet handles one packet, which is valid until it returns.
	Packet(t Turn, packet []byte)
}

// Mode says what the log has of a packet that has changed something.
type Mode string

// The modes.
const (
	Buffer Mode = "buffer" // the changed entries; the handler need not be deterministic
	Replay Mode = "replay" // the packet, which the backup handles again
)

// Config has the settings of a function. All of them may be missing in a program that runs on one host only.
type Config struct {
	Mode     Mode         // Buffer if it is empty
	Out      io.Writer    // takes the packets of Turn.Send, each with one Write
	Listener net.Listener // where this side, as a backup, waits for its master's log

	// Dial reaches the backup. Who can connect can read and write all entries. So a program uses the DialContext of a tls.Dialer here,
	// and above a tls.Listen that asks for certificates. Without these the log travels over TCP as it is.
	Dial func(ctx context.Context, network, addr string) (net.Conn, error)

	Report   func(Report) // is told what has happened, one report at a time; it may call Obey, and must not wait
	Upgrades []Upgrade    // for tables that had other types in other versions
	Room     int          // for how many bytes of entries this side can be the backup; 0: it takes all

	// Version names the program's version. Packets are handled again by the same version only; between two of them, changed
	// entries travel. If it is empty, it is what the Go toolchain has noted in the program.
	Version string

	// These are for Join.
	Address netip.Prefix // at which it serves, such as 192.0.2.10/24; none: the program sees to that when Report says Serving
	Device  string       // the network interface for Address; empty: the one that has another address of its network
	Port    uint16       // TCP, at which the two sides reach each other; 0: DefaultPort
	Socket  string       // of hamgr on this host; empty: DefaultSocket
	Log     *slog.Logger // nil: slog.Default()
}

// A turn may not begin, and a Do may not have the backup's word, for these reasons.
var (
	ErrNotServing = errors.New("vnf: this side is not serving")
	ErrBusy       = errors.New("vnf: too much data is waiting for the backup")
)

// Packets that arrive are dropped while more than this waits for the backup.
const (
	maxPending = 16 << 20 // bytes of the log
	maxHeld    = 64 << 10 // packets
)

// Function is one side of a network function. It does nothing before its first Order.
type Function struct {
	config   Config
	handler  Handler
	tables   []table
	upgrades map[schema]decoder
	out      output
	counters counters

	mu      sync.Mutex // held by the turn under way; guards what follows
	turn    turn
	stopped error // why this side does not serve; nil: it does
	last    uint64
	random  rand.PCG
	packet  []byte // as it was before its turn
	master         // the log that this side writes
	backup         // the log that it reads

	busy atomic.Int64 // since when mu is held for turns; 0: it is not
	orders
}

// New makes a function. state points to a struct with tables; its other fields are settings and do not change. If it is a Handler, it
// gets the packets of Handle. New panics if state cannot be kept on two hosts: that is a mistake in the program.
func New(state any, c Config) *Function {
	f := &Function{config: c, random: *rand.NewPCG(rand.Uint64(), rand.Uint64()), upgrades: map[schema]decoder{}}
	f.handler, _ = state.(Handler)
	f.stopped = fmt.Errorf("%w: it has no role yet", ErrNotServing)
	if err := f.prepare(state); err != nil {
		panic(fmt.Sprintf("vnf: %T: %v", state, err))
	}
	f.config.Mode = cmp.Or(f.config.Mode, Buffer)
	if build, ok := debug.ReadBuildInfo(); ok && c.Version == "" {
		f.config.Version = build.String()
	}
	if f.out.to = c.Out; c.Out == nil {
		f.out.to = io.Discard
	}
	if f.config.Dial == nil {
		f.config.Dial = new(net.Dialer).DialContext
	}
	f.out.start = time.Now()
	f.life, f.close = context.WithCancel(context.Background())
	f.cancel = func() {}
	if c.Listener != nil {
		f.watching.Do(func() { go f.watch() })
		go f.accept()
	}
	return f
}

func (f *Function) prepare(state any) error {
	v := reflect.ValueOf(state)
	if v.Kind() != reflect.Pointer || v.Elem().Kind() != reflect.Struct {
		return errors.New("the state must be a pointer to a struct")
	}
	if err := f.findTables(v.Elem(), ""); err != nil {
		return err
	}
	if len(f.tables) == 0 || len(f.tables) > 256 {
		return fmt.Errorf("it has %d tables, but 1 to 256 are supported", len(f.tables))
	}
	switch {
	case f.config.Mode == Replay && f.handler == nil:
		return errors.New("replay mode requires a Packet method")
	case f.config.Mode != Replay && f.config.Mode != Buffer && f.config.Mode != "":
		return fmt.Errorf("unknown mode %q", f.config.Mode)
	}
	for _, u := range f.config.Upgrades {
		s, from, err := u.prepare(f.tables)
		if err != nil {
			return fmt.Errorf("upgrade table %s: %w", u.table, err)
		}
		f.upgrades[s] = from
	}
	return nil
}

// findTables finds those in structs of the state, too. Embedded ones have no name of their own.
func (f *Function) findTables(v reflect.Value, prefix string) error {
	for i := range v.NumField() {
		field, name := v.Type().Field(i), prefix+v.Type().Field(i).Name
		t, ok := reflect.NewAt(field.Type, v.Field(i).Addr().UnsafePointer()).Interface().(table) // it need not be exported
		var err error
		switch {
		case ok && slices.ContainsFunc(f.tables, func(t table) bool { return t.schema().Name == name }):
			err = fmt.Errorf("duplicate table name %s", name)
		case ok:
			err = t.init(len(f.tables), name)
			f.tables = append(f.tables, t)
		case field.Type.Kind() == reflect.Struct && field.Anonymous:
			err = f.findTables(v.Field(i), prefix)
		case field.Type.Kind() == reflect.Struct:
			err = f.findTables(v.Field(i), name+".")
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// Handle handles packets that have arrived. Any number of goroutines may call it. It may write into the packets, and keeps none. While
// this side does not serve, or too much waits for the backup, packets are dropped.
func (f *Function) Handle(packets ...[]byte) {
	if f.handler == nil {
		panic("vnf: Handle requires a state with a Packet method; use Do")
	}
	f.handleAll(packets)
	f.goOn()
}

func (f *Function) handleAll(packets [][]byte) {
	clock := f.enter()
	defer f.leave()
	if f.refusal() != nil {
		f.counters.dropped.Add(uint64(len(packets)))
		return
	}
	for _, p := range packets {
		again, seed := f.replays(), f.random.Uint64()
		if again {
			f.packet = append(f.packet[:0], p...) // the handler may write into p
		}
		t := f.begin(clock, seed)
		f.handler.Packet(t, p)
		t.end()
		if again && len(t.changes) > 0 {
			f.logPacket(t.turn, seed, f.packet)
		} else {
			f.logChanges(t.turn)
		}
		f.send(t.turn, nil)
	}
}

// Do runs a turn that no packet has caused: a timer's, an operator's, or a request's of a server with sockets of its own. When it
// returns nil, the backup has all that the turn has seen, and the caller may tell others. After an error nobody may be told. The turn
// has not begun then, or its changes may be lost, or another host has them.
func (f *Function) Do(do func(t Turn)) error {
	done := make(chan error, 1)
	if err := f.do(do, done); err != nil {
		return err
	}
	f.goOn()
	return <-done
}

func (f *Function) do(do func(t Turn), done chan error) error {
	clock := f.enter()
	defer f.leave()
	if err := f.refusal(); err != nil {
		f.counters.dropped.Add(1)
		return err
	}
	t := f.begin(clock, f.random.Uint64())
	do(t)
	t.end()
	f.logChanges(t.turn)
	f.send(t.turn, done)
	return nil
}

// enter takes the lock for turns.
func (f *Function) enter() (clock int64) {
	f.mu.Lock()
	now := time.Now()
	f.busy.Store(int64(now.Sub(f.out.start)))
	return now.UnixNano()
}

// leave gives the lock back, also when a handler panics. Half a turn cannot be undone, and the backup must not have it: this side ends.
func (f *Function) leave() {
	if f.turn.number%2 == 1 {
		f.turn.end()
		if len(f.turn.changes) > 0 {
			f.partial = true
			f.stop(fmt.Errorf("%w: a handler panicked in the middle of its changes", ErrNotServing))
		}
	}
	f.busy.Store(0)
	f.mu.Unlock()
}

func (f *Function) refusal() error {
	switch {
	case f.stopped != nil || len(f.pending) <= maxPending && f.out.waiting() <= maxHeld:
		return f.stopped
	case f.link != nil && f.holds == 0: // it need not suffer from a backup that has no copy yet
		f.link.end(errors.New("it is too slow for the initial sync"))
		return nil
	}
	return ErrBusy
}

// send queues what a turn sends. It still has the lock with which its record was written.
func (f *Function) send(t *turn, done chan error) {
	f.counters.turns.Add(1)
	if len(t.packets) == 0 && done == nil {
		return
	}
	needs := uint64(0)
	if f.holds > 0 {
		needs = max(t.needs, f.holds)
		if len(t.changes) > 0 {
			needs = f.last
		}
	}
	f.out.add(needs, t.packets, done)
}

// stop has this side serve no more. What waits is dropped.
func (f *Function) stop(why error) {
	f.stopped = why
	f.out.drop(why)
}

// goOn sends the log, and what need not wait any more.
func (f *Function) goOn() {
	f.flush()
	if f.out.release() {
		f.ask()
		f.flush()
	}
}
