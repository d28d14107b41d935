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

// Handler is a network function that receives its packets through Function.Handle. A server with its own sockets uses
// Function.Do instead.
type Handler interface {
	// Packet handles one packet. It must not keep the slice after it returns.
	Packet(t Turn, packet []byte)
}

// Mode selects how the master replicates a packet that has changed the state.
type Mode string

// The modes of replication.
const (
	Buffer Mode = "buffer" // send the changed entries; the handler need not be deterministic
	Replay Mode = "replay" // send the packet, which the backup handles again
)

// Config holds the settings of a Function. The zero value works for a program that runs on a single host.
type Config struct {
	Mode     Mode         // defaults to Buffer
	Out      io.Writer    // receives the packets of Turn.Send, one per Write
	Listener net.Listener // accepts the master's connection while this instance is the backup

	// Dial connects to the backup, by default over plain TCP. Anyone who can connect can read and write all entries, so
	// use the DialContext of a tls.Dialer here, and a TLS Listener that requires client certificates.
	Dial func(ctx context.Context, network, addr string) (net.Conn, error)

	// Report is called for each event, one at a time. It may call Obey, but must not block.
	Report func(Report)
	// Upgrades translate the tables that had different types in other versions of the program.
	Upgrades []Upgrade
	// Room limits the bytes of entries that this instance accepts as a backup. Zero means no limit.
	Room int

	// Version identifies the program's version, and defaults to the build information of the binary. Replay mode is
	// used only between equal versions; otherwise the changed entries are sent.
	Version string

	// The remaining fields are used only by Join.

	// Address is the service address, such as 192.0.2.10/24, which hamgr adds on the master's host. Without it, the
	// program must claim its address itself when it receives the Serving event.
	Address netip.Prefix
	Device  string       // the interface for Address; defaults to the one that is in Address's network
	Port    uint16       // the TCP port for replication; defaults to DefaultPort
	Socket  string       // the path of hamgr's socket; defaults to DefaultSocket
	Log     *slog.Logger // defaults to slog.Default()
}

// Errors of Do. The turn has either not run, or not been acknowledged by the backup.
var (
	ErrNotServing = errors.New("vnf: this side is not serving")
	ErrBusy       = errors.New("vnf: too much data is waiting for the backup")
)

// New turns are rejected while more than this is waiting for the backup.
const (
	maxPending = 16 << 20 // bytes of the log
	maxHeld    = 64 << 10 // packets
)

// Function is one instance of a replicated network function. It does nothing until it receives its first Order.
type Function struct {
	config   Config
	handler  Handler
	tables   []table
	upgrades map[schema]decoder
	out      output
	counters counters

	mu      sync.Mutex // held during a turn; guards the fields below
	turn    turn
	stopped error  // why this instance is not serving; nil if it is
	last    uint64 // the number of the latest log record
	random  rand.PCG
	packet  []byte // a copy of the current packet, taken before the handler can modify it
	master         // replication state while this instance is the master
	backup         // replication state while it is the backup

	busy atomic.Int64 // when enter locked mu, by output.now; zero after leave
	orders
}

// New returns a Function for state, which must point to a struct with tables. The struct's other fields are settings,
// and must not change. If state implements Handler, it receives the packets of Handle. New panics if state cannot be
// replicated, because that is a programming error.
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
	f.out.to = cmp.Or(c.Out, io.Discard)
	if f.config.Dial == nil {
		f.config.Dial = new(net.Dialer).DialContext
	}

	f.out.start = time.Now()
	f.ctx, f.close = context.WithCancel(context.Background())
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

// findTables initializes the tables in a struct and its nested structs. A table is named by its path of field names,
// without the names of embedded structs.
func (f *Function) findTables(v reflect.Value, prefix string) error {
	for i := range v.NumField() {
		field, name := v.Type().Field(i), prefix+v.Type().Field(i).Name
		// NewAt also gives access to unexported fields.
		t, ok := reflect.NewAt(field.Type, v.Field(i).Addr().UnsafePointer()).Interface().(table)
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

// Handle runs one turn for each packet. It is safe for concurrent use. It may modify the packets, but does not keep
// them. Packets are dropped while this instance is not serving, or while too much is waiting for the backup.
func (f *Function) Handle(packets ...[]byte) {
	if f.handler == nil {
		panic("vnf: Handle requires a state with a Packet method; use Do")
	}
	f.handleAll(packets)
	f.pump()
}

func (f *Function) handleAll(packets [][]byte) {
	clock := f.enter()
	defer f.leave()
	if f.admit() != nil {
		f.counters.dropped.Add(uint64(len(packets)))
		return
	}
	for _, p := range packets {
		replay, seed := f.replays(), f.random.Uint64()
		if replay {
			f.packet = append(f.packet[:0], p...) // the handler may modify p
		}
		t := f.begin(clock, seed)
		f.handler.Packet(t, p)
		t.end()
		if replay && len(t.changes) > 0 {
			f.logPacket(t.turn, seed, f.packet)
		} else {
			f.logChanges(t.turn)
		}
		f.queueOutput(t.turn, nil)
	}
}

// Do runs a turn on behalf of a timer, an operator, or a server with its own sockets. If it returns nil, the backup has
// everything that the turn read and wrote, and the caller may reveal the results. After an error, the caller must not
// reveal them: the turn may not have run, and its changes may or may not survive.
func (f *Function) Do(do func(t Turn)) error {
	done := make(chan error, 1)
	if err := f.runTurn(do, done); err != nil {
		return err
	}
	f.pump()
	return <-done
}

func (f *Function) runTurn(do func(t Turn), done chan error) error {
	clock := f.enter()
	defer f.leave()
	if err := f.admit(); err != nil {
		f.counters.dropped.Add(1)
		return err
	}
	t := f.begin(clock, f.random.Uint64())
	do(t)
	t.end()
	f.logChanges(t.turn)
	f.queueOutput(t.turn, done)
	return nil
}

// enter locks mu for one or more turns, starts the watchdog, and returns the time for Turn.Now.
func (f *Function) enter() (clock int64) {
	f.mu.Lock()
	now := time.Now()
	f.busy.Store(int64(now.Sub(f.out.start)))
	return now.UnixNano()
}

// leave unlocks mu, and must be deferred so that it also runs if a handler panics. A partial turn cannot be rolled back
// and must not reach the backup, so this instance stops serving if the turn had changed anything.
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

// admit returns an error if no turn may start now.
func (f *Function) admit() error {
	switch {
	case f.stopped != nil || len(f.pending) <= maxPending && f.out.waiting() <= maxHeld:
		return f.stopped
	case f.link != nil && f.syncedAt == 0: // give up the initial sync instead of dropping packets
		f.link.end(errors.New("it is too slow for the initial sync"))
		return nil
	}
	return ErrBusy
}

// queueOutput queues a turn's packets and its completion. The caller has held mu since it logged the turn.
func (f *Function) queueOutput(t *turn, done chan error) {
	f.counters.turns.Add(1)
	if len(t.packets) == 0 && done == nil {
		return
	}
	needs := uint64(0)
	if f.syncedAt > 0 {
		needs = max(t.needs, f.syncedAt)
		if len(t.changes) > 0 {
			needs = f.last
		}
	}
	f.out.add(needs, t.packets, done)
}

// stop makes this instance stop serving, and drops all held output.
func (f *Function) stop(why error) {
	f.stopped = why
	f.out.drop(why)
}

// pump sends the pending log to the backup, and releases the output that no longer has to wait.
func (f *Function) pump() {
	f.flush()
	if f.out.release() {
		f.requestAck()
		f.flush()
	}
}
