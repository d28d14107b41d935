package vnf

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"reflect"
	"runtime/debug"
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

// maxTables is the number of table IDs, which are one byte long.
const maxTables = 256

// prepare finds the tables in state, and validates the configuration against them.
func (f *Function) prepare(state any) error {
	v := reflect.ValueOf(state)
	if v.Kind() != reflect.Pointer || v.Elem().Kind() != reflect.Struct {
		return errors.New("the state must be a pointer to a struct")
	}
	if err := f.findTables(v.Elem(), ""); err != nil {
		return err
	}
	if len(f.tables) == 0 || len(f.tables) > maxTables {
		return fmt.Errorf("it has %d tables, but 1 to %d are supported", len(f.tables), maxTables)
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

// Close stops this instance. Calls of Do that are still waiting return an error.
func (f *Function) Close() {
	f.close()
	if f.config.Listener != nil {
		f.config.Listener.Close()
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.disconnectMaster()
	f.stop(fmt.Errorf("%w: it is closed", ErrNotServing))
}
