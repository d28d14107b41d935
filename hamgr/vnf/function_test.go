package vnf

import (
	"encoding/binary"
	"errors"
	"maps"
	"net/netip"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hamgr/hamgr/test/check"
)

var must = check.Must

// counter counts its packets by their first byte, and answers with the sum.
type counter struct {
	counts  Table[byte, uint64]
	mistake func()
}

func (c *counter) Packet(t Turn, p []byte) {
	n, _ := c.counts.Get(t, p[0])
	if c.mistake != nil {
		c.mistake()
		n++
	}
	c.counts.Put(t, p[0], n+1)
	t.Send(binary.LittleEndian.AppendUint64(p[:1:1], n+1))
}

func (c *counter) all(t *testing.T, h *host) map[byte]uint64 {
	var all map[byte]uint64
	h.do(t, func(t Turn) { all = maps.Collect(c.counts.All(t)) })
	return all
}

// answers collects the output that clients have seen.
type answers struct {
	sync.Mutex
	all []string
}

func (a *answers) Write(p []byte) (int, error) {
	a.Lock()
	defer a.Unlock()
	a.all = append(a.all, string(p))
	return len(p), nil
}

func (a *answers) number() int {
	a.Lock()
	defer a.Unlock()
	return len(a.all)
}

// TestFailover checks that the backup takes over with the complete state, and that a third host becomes the next
// backup.
func TestFailover(t *testing.T) {
	for _, mode := range []Mode{Buffer, Replay} {
		t.Run(string(mode), func(t *testing.T) {
			var states [3]counter
			var hosts [3]*host
			for i := range hosts {
				hosts[i] = newHost(t, &states[i], Config{Mode: mode})
			}

			hosts[0].obey(t, Order{Generation: 1, Role: Master})
			for i := range 1000 { // these entries are part of the initial copy, and later ones of the log
				hosts[0].Handle([]byte{byte(i)})
			}
			protect(t, hosts[0], hosts[1], 2)
			hosts[0].Handle([]byte{1}, []byte{1}, []byte{2})
			want := states[0].all(t, hosts[0])
			if s := hosts[0].Stats(); !s.Protected || s.Entries != 256 || s.Held != 0 || s.Dropped != 0 {
				t.Errorf("got %+v, want 256 protected entries, and no held or dropped packets", s)
			}
			if err := hosts[1].Do(func(Turn) { t.Error("the backup serves") }); !errors.Is(err, ErrNotServing) {
				t.Error(err)
			}

			hosts[0].Close()
			protect(t, hosts[1], hosts[2], 3)
			hosts[1].Handle([]byte{2})
			want[2]++
			if got := states[1].all(t, hosts[1]); got[2] != want[2] { // the backup has everything that was read
				t.Errorf("the second master goes on with %d", got[2])
			}

			hosts[2].obey(t, Order{Generation: 4, Role: Master})
			hosts[2].wait(t, 4, Serving)
			got := states[2].all(t, hosts[2])
			for k, n := range want {
				if got[k] != n {
					t.Errorf("%d packets of %d were handled, and %d are known", n, k, got[k])
				}
			}
		})
	}
}

type record struct {
	Name   string
	Secret []byte
	From   netip.AddrPort
	On     bool
	Points [2]struct{ X, Y int16 }
}

func TestNewRefusesWhatCannotBeKept(t *testing.T) {
	for want, make := range map[string]func(){
		"the values of table t have a *int":      func() { New(&struct{ t Table[int, *int] }{}, Config{}) },
		"the values of table t have a *time.Loc": func() { New(&struct{ t Table[int, time.Time] }{}, Config{}) },
		"the keys of table t have a interface":   func() { New(&struct{ t Table[any, int] }{}, Config{}) },
		"values of table a.b have a map": func() {
			New(&struct {
				a struct{ b Table[int, map[int]int] }
			}{}, Config{})
		},

		"duplicate table name counts": func() {
			New(&struct {
				counter
				counts Table[int, int]
			}{}, Config{})
		},

		"it has 0 tables":          func() { New(&struct{ t int }{}, Config{}) },
		"a pointer to a struct":    func() { New(counter{}, Config{}) },
		"unknown mode \"fast\"":    func() { New(&counter{}, Config{Mode: "fast"}) },
		"requires a Packet method": func() { New(&struct{ t Table[int, int] }{}, Config{Mode: Replay}) },
		"no table t has the types to which": func() {
			New(&struct{ t Table[int, int] }{}, Config{Upgrades: []Upgrade{Convert("t", same[int], same[string])}})
		},
		"upgrade table t: a func(), which ": func() {
			New(&struct{ u Table[int, int] }{},
				Config{Upgrades: []Upgrade{Forget[int, func()]("t")}})
		},
	} {
		if got := panics(make); !strings.Contains(got, want) {
			t.Errorf("%q does not say %q", got, want)
		}
	}
}

func same[T any](v T) T { return v }

func panics(do func()) (text string) {
	defer func() { text, _ = recover().(string) }()
	do()
	return "nothing"
}

// TestPanic checks that no output leaves after a turn has panicked halfway. A panic in a turn that has changed nothing
// is harmless.
func TestPanic(t *testing.T) {
	var sent answers
	state := counter{}
	f := New(&state, Config{Out: &sent})
	must(t, f.Obey(Order{Generation: 1, Role: Master}))
	state.mistake = func() { panic("a mistake") }
	if got := panics(func() { f.Handle([]byte{1}) }); got != "a mistake" {
		t.Errorf("got the panic %v, want the handler's own", got)
	}

	state.mistake = nil
	f.Handle([]byte{1})
	if sent.number() != 1 {
		t.Error("it has stopped, although nothing was changed")
	}

	half := func() {
		_ = f.Do(func(t Turn) {
			state.counts.Put(t, 1, 100)
			panic("a mistake")
		})
	}

	if got := panics(half); got != "a mistake" {
		t.Errorf("got the panic %v, want the turn's own", got)
	}
	f.Handle([]byte{1})
	if err := f.Do(func(Turn) {}); !errors.Is(err, ErrNotServing) || sent.number() != 1 {
		t.Errorf("got %v and %d replies, want ErrNotServing and 1", err, sent.number())
	}
	if err := f.Obey(Order{Generation: 2, Role: Master}); err == nil {
		t.Error("it serves with half a turn")
	}
}
