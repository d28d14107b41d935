package lease

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"
)

const (
	wait  = 250 * time.Millisecond
	beat  = 20 * time.Millisecond
	rates = 0.2 // clocks run up to this much faster or slower than each other
)

var managers = []string{"m0", "m1", "m2"}

// model is three managers, the first of which is the host whose guest may be taken over,
// or, with outside, another node. Messages arrive late, twice, in any order or never;
// processes stand still; leaders are deposed without noticing.
type model struct {
	*rand.Rand
	now    time.Duration // of the outside; clocks differ in speed
	speed  map[string]float64
	holder *Holder
	host   string
	seq    uint64
	flying []message
	m      map[string]*manager
	leases time.Time // end, by the host's clock
	moved  bool      // a takeover was proposed and will be committed
	index  uint64    // of it, once committed
	rules  rules
}

// rules are what a mutant leaves out.
type rules struct{ noMajority, noIndex, noWithhold, noLeadTime bool }

type manager struct {
	still   bool // stands still: neither hears nor speaks
	term    uint64
	leads   bool
	since   time.Time // leads since
	seq     uint64    // newest heard of the host
	heardAt time.Time
	applied uint64
	pending bool // proposed, outcome unknown
}

type message struct {
	at   time.Duration
	to   string // a manager, or "" for the host
	from string
	seq  uint64
	echo Echo
}

func newModel(seed uint64, outside bool, r rules) *model {
	m := &model{Rand: rand.New(rand.NewPCG(seed, 1)), host: "m0", m: map[string]*manager{}, speed: map[string]float64{}, rules: r}
	if outside {
		m.host = "h"
	}
	m.holder = NewHolder(m.host, 7)
	for _, n := range managers {
		m.m[n] = &manager{}
		m.speed[n] = 1 + rates*(m.Float64()-0.5)
	}
	if outside {
		m.speed["h"] = 1 + rates*(m.Float64()-0.5)
	}
	m.elect("m1")
	return m
}

func (m *model) clock(node string) time.Time {
	return time.Unix(1000, 0).Add(time.Duration(float64(m.now) * m.speed[node]))
}

// elect gives the candidate the votes of a random majority: its own and one more.
func (m *model) elect(candidate string) {
	c := m.m[candidate]
	other := managers[m.IntN(len(managers))]
	if other == candidate || c.still || m.m[other].still {
		return
	}
	term := c.term + 1
	if m.m[other].term >= term {
		return
	}
	c.term, c.leads, c.since, c.pending = term, true, m.clock(candidate), false
	m.m[other].term, m.m[other].leads = term, false
	if m.moved { // what was committed is in a majority's logs, and applied before it grants
		c.applied = m.index
	}
}

func (m *model) send(msg message) {
	for range 1 + m.IntN(2) {
		if m.IntN(4) > 0 {
			msg.at = m.now + time.Duration(m.ExpFloat64()*float64(30*time.Millisecond))
			m.flying = append(m.flying, msg)
		}
	}
}

// step lets one thing happen after 1 ms.
func (m *model) step() error {
	m.now += time.Millisecond
	m.arrive()
	if m.now%beat == 0 {
		m.beatAll()
	}
	switch m.IntN(300) {
	case 0:
		m.elect(managers[m.IntN(len(managers))])
	case 1:
		s := m.m[managers[m.IntN(len(managers))]]
		s.still = !s.still
	}
	for _, n := range managers {
		m.takeOver(n)
	}
	now := m.clock(m.host)
	if m.moved && now.Before(m.leases) {
		return fmt.Errorf("at %v: taken over, and the host has a lease for %v more", m.now, m.leases.Sub(now))
	}
	m.renew(now)
	if m.moved && now.Before(m.leases) {
		return fmt.Errorf("at %v: taken over, and the host gets a lease for %v", m.now, m.leases.Sub(now))
	}
	return nil
}

func (m *model) arrive() {
	later := m.flying[:0]
	for _, x := range m.flying {
		switch c := m.m[x.to]; {
		case x.at > m.now || c != nil && c.still:
			later = append(later, x)
		case c != nil:
			if x.seq > c.seq {
				c.seq, c.heardAt = x.seq, m.clock(x.to)
			}
		default:
			m.holder.Heard(x.from, x.echo)
		}
	}
	m.flying = later
}

func (m *model) beatAll() {
	if h := m.m[m.host]; h == nil || !h.still {
		m.seq++
		m.holder.Sending(m.seq, m.clock(m.host))
		for i, n := range managers {
			if n != m.host && !m.deaf(i) {
				m.send(message{to: n, seq: m.seq})
			}
		}
	}
	for _, n := range managers {
		c := m.m[n]
		if n == m.host || c.still || m.IntN(10) == 0 {
			continue
		}
		e := Echo{Incarnation: 7, Sequence: c.seq, Term: c.term}
		if e.Grant = c.leads && (!c.pending || m.rules.noWithhold); e.Grant && !m.rules.noIndex {
			e.Index = c.applied
		}
		m.send(message{from: n, echo: e})
	}
}

// deaf: for 400 ms at a time one manager, or all, hear nothing of the host.
func (m *model) deaf(i int) bool {
	turn := int(m.now / (400 * time.Millisecond) % 8)
	return turn == 7 || turn%2 == 0 && turn/2 == i
}

func (m *model) takeOver(n string) {
	c := m.m[n]
	now := m.clock(n)
	led := now.Sub(c.since) >= wait || m.rules.noLeadTime
	if n == m.host || c.still || !c.leads || m.moved || !led || now.Sub(c.heardAt) < wait {
		return
	}
	// A leader that was deposed cannot commit: half of the managers at most have its term.
	with := 0
	for _, o := range m.m {
		if o.term == c.term {
			with++
		}
	}
	if c.pending = true; with < 2 {
		return
	}
	m.moved, m.index = true, 1
	if m.IntN(2) == 0 { // it may take a while until the leader knows
		c.applied, c.pending = 1, false
	}
}

func (m *model) renew(now time.Time) {
	own := Voter{}
	if h := m.m[m.host]; h != nil {
		own = Voter{Term: h.term, Leads: h.leads}
		if h.still || h.applied > 0 { // it knows that it is no owner any more
			return
		}
	}
	set := managers
	if m.rules.noMajority {
		set = nil
		for n, a := range m.holder.heard {
			if a == m.holder.grant {
				set = []string{n}
			}
		}
	}
	// The host knows nothing of the takeover: applied is 0.
	if until := m.holder.Until(set, own, 0, Length(wait), now); until.After(m.leases) {
		m.leases = until
	}
}

// run says whether there was a lease, and what went wrong.
func run(seed uint64, outside bool, r rules) (leased, moved bool, err error) {
	m := newModel(seed, outside, r)
	for range 3000 {
		if err := m.step(); err != nil {
			return leased, m.moved, fmt.Errorf("seed %d, outside %v: %w", seed, outside, err)
		}
		leased = leased || m.clock(m.host).Before(m.leases)
	}
	return leased, m.moved, nil
}

const runs = 500

// TestNobodyHoldsALeaseAfterATakeover, and there are leases and takeovers to speak of.
func TestNobodyHoldsALeaseAfterATakeover(t *testing.T) {
	leases, moves := 0, 0
	for seed := range uint64(runs) {
		leased, moved, err := run(seed, seed%2 == 0, rules{})
		if err != nil {
			t.Fatal(err)
		}
		if leased {
			leases++
		}
		if moved {
			moves++
		}
	}
	if leases < runs/2 || moves < runs/4 {
		t.Fatalf("of %d runs %d had a lease and %d a takeover: nothing was tested", runs, leases, moves)
	}
}

// TestEachRuleIsNeeded leaves each out and wants to see two holders. from is where the
// search begins: a seed found earlier saves the time of a rare one.
func TestEachRuleIsNeeded(t *testing.T) {
	for name, c := range map[string]struct {
		rules rules
		from  uint64
	}{
		"a grant without a majority in its term": {rules{noMajority: true}, 0},
		"a grant without the index":              {rules{noIndex: true}, 0},
		"grants while a takeover is proposed":    {rules{noWithhold: true}, 0},
		"a takeover by a leader just elected":    {rules{noLeadTime: true}, 4071},
	} {
		found, harm := false, error(nil)
		for seed := c.from; seed < c.from+10*runs && !found; seed++ {
			_, _, harm = run(seed, seed%2 == 0, c.rules)
			found = harm != nil
		}
		if !found {
			t.Errorf("%s: no harm in %d runs", name, 10*runs)
			continue
		}
		t.Logf("%s: %v", name, harm)
	}
}
