package chaos

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
)

// fake is a cluster of three hosts that completes every request immediately.
type fake struct {
	mu       sync.Mutex // guards what follows
	status   apiv1.Status
	deaths   []core.HostDeath
	hosts    map[string]apiv1.Chaos
	ordered  []string // the faults, with their hosts
	released []string
	never    bool // guests never recover
	onBegin  func()
}

func newFake() *fake {
	f := &fake{hosts: map[string]apiv1.Chaos{}}
	f.status = apiv1.Status{Node: "h3", Leader: "h1", Index: 7}
	for _, n := range []string{"h1", "h2", "h3"} {
		f.status.Nodes = append(f.status.Nodes, apiv1.NodeStatus{
			Node: core.Node{Name: n, RunID: "1"}, Manager: true, State: apiv1.NodeAlive,
		})
		f.hosts[n] = apiv1.Chaos{Node: n}
		f.deaths = append(f.deaths, core.HostDeath{Node: n})
	}
	f.protect("web1", "h1", "h2")
	return f
}

func (f *fake) protect(name, primary, backup string) {
	p := apiv1.ProtectionStatus{Stats: &apiv1.Stats{Session: true}}
	p.Domain, p.Primary, p.Backup, p.Phase, p.Generation = name, primary, backup, core.Protected, 1
	f.status.Protections = append(f.status.Protections, p)
	for _, n := range []string{primary, backup} {
		h := f.hosts[n]
		h.Guests = append(h.Guests, name)
		f.hosts[n] = h
	}
	for i, d := range f.deaths {
		if d.Node == primary || d.Node == backup {
			f.deaths[i].Guests = append(f.deaths[i].Guests, core.GuestDeath{Domain: name, Survives: true})
		}
	}
}

func (f *fake) Status(context.Context) (apiv1.Status, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	s := f.status
	s.Nodes, s.Protections = slices.Clone(s.Nodes), slices.Clone(s.Protections)
	return s, nil
}

func (f *fake) IfDead(context.Context) ([]core.HostDeath, error) { return f.deaths, nil }

func (f *fake) Host(_ context.Context, node string) (apiv1.Chaos, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.hosts[node], nil
}

func (f *fake) Release(_ context.Context, node string) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.released = append(f.released, node)
	return nil
}

func (f *fake) Begin(_ context.Context, node string, q apiv1.ChaosOrder) error {
	return f.happens(q.Fault+" "+node, node)
}

func (f *fake) Move(_ context.Context, guest string, now bool) error {
	if now {
		return f.happens("forced "+guest, "")
	}
	return f.happens("planned "+guest, "")
}

func (f *fake) happens(what, node string) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.ordered = append(f.ordered, what)
	for i := range f.status.Nodes {
		if f.status.Nodes[i].Name == node {
			f.status.Nodes[i].RunID += "1"
		}
	}
	if f.never {
		f.status.Protections[0].Phase = core.Syncing
	}
	if f.onBegin != nil {
		f.onBegin()
	}
	return nil
}

func (f *fake) Failovers(context.Context, string) ([]apiv1.Failover, error) {
	return []apiv1.Failover{{Generation: 1}, {Generation: 2}}, nil
}

func quick(t *testing.T) {
	old := pace
	pace.poll, pace.settle = time.Millisecond, 2*time.Millisecond
	t.Cleanup(func() { pace = old })
}

func campaign(t *testing.T, f *fake) *Campaign {
	quick(t)
	s := serve(t)
	return &Campaign{Cluster: f, Say: func(text string) { t.Log(text) }, Options: Options{
		Guests: []string{"web1"}, Probes: map[string]string{"web1": s.URL + "/"}, For: 300 * time.Millisecond,
		Patience: 10 * time.Second, Seed: 3, Here: "h3"}}
}

// TestCampaign checks that faults are injected one after another, and that the report lists them all.
func TestCampaign(t *testing.T) {
	f := newFake()
	c, said := campaign(t, f), []string{}
	c.Say = func(text string) { said = append(said, text) }
	r, err := c.Run(t.Context())
	if err != nil || !r.OK() || len(r.Failures) < 5 || len(r.Failures) != len(f.ordered) {
		t.Fatalf("got %+v, %v, want a passed campaign that lists at least five faults", r, err)
	}
	if len(said) != 1+len(r.Failures) || !strings.Contains(said[0], "can take minutes") {
		t.Errorf("who watches is told too little before the first failure is over: %q", said)
	}
	if slices.Sort(f.released); !slices.Equal(f.released, []string{"h1", "h2", "h3"}) {
		t.Errorf("got the released hosts %q, want h1, h2 and h3", f.released)
	}
	if len(r.Failures[0].Felt[0].Failovers) != 1 {
		t.Errorf("those before do not belong to it: %+v", r.Failures[0].Felt)
	}
	var text strings.Builder
	if r.Write(&text); !strings.Contains(text.String(), "0 requests lost, 0 connections broken, outage 0.") {
		t.Errorf("got %q, want a summary without losses", text.String())
	}
}

// TestPowerCommand checks that the host name is passed as one argument, whatever it contains.
func TestPowerCommand(t *testing.T) {
	c, file := campaign(t, newFake()), filepath.Join(t.TempDir(), "power")
	c.Power = "printf '%s\\n' cycle {} >>" + file
	for _, host := range []string{"h1", "$(false) h2"} {
		if err := c.switchPower(t.Context(), host); err != nil {
			t.Error(err)
		}
	}
	if text, err := os.ReadFile(file); err != nil || string(text) != "cycle\nh1\ncycle\n$(false) h2\n" {
		t.Errorf("got the arguments %q, %v, want each host name unchanged", text, err)
	}
	c.Power = "echo no such outlet; false"
	if err := c.switchPower(t.Context(), "h1"); err == nil || !strings.Contains(err.Error(), "no such outlet") {
		t.Errorf("got %v, want the command's error", err)
	}
}

// TestEndsEarly covers an interruption, a guest that does not recover, and a cluster in which no fault is safe.
func TestEndsEarly(t *testing.T) {
	f := newFake()
	ctx, interrupt := context.WithCancel(t.Context())
	f.onBegin = interrupt
	c := campaign(t, f)
	c.For = time.Hour
	if r, err := c.Run(ctx); err != nil || len(r.Failures) != 1 || !r.Interrupted || r.Problem != "" {
		t.Errorf("got %+v, %v, want an interrupted report with one fault", r, err)
	}
	f = newFake()
	f.never = true
	c = campaign(t, f)
	c.Patience = 20 * time.Millisecond
	if r, err := c.Run(t.Context()); err != nil || len(r.Failures) != 1 ||
		!strings.Contains(r.Problem, "web1 is syncing") || r.OK() {
		t.Errorf("it does not get well: %+v, %v", r, err)
	}
	if _, err := campaign(t, f).Run(t.Context()); err == nil || !strings.Contains(err.Error(), "web1 is syncing") {
		t.Errorf("it is not well from the beginning: %v", err)
	}
	if len(f.ordered) != 1 {
		t.Errorf("got the faults %q, want one", f.ordered)
	}
}

// TestOnTheGuestsHost checks that the user is warned that the host which runs the campaign cannot be failed.
func TestOnTheGuestsHost(t *testing.T) {
	c := campaign(t, newFake())
	c.Here = "h1"
	p, err := c.DryRun(t.Context())
	if err != nil || !slices.ContainsFunc(p.Left, func(s Skipped) bool {
		return s.Host == "h1" && s.Help == "run it on a host that does not run web1"
	}) {
		t.Errorf("got %+v, %v, want h1 skipped, with advice to run the campaign elsewhere", p.Left, err)
	}
}

// TestOwnHostFirst checks that a short campaign starts with the most informative faults.
func TestOwnHostFirst(t *testing.T) {
	p, err := campaign(t, newFake()).DryRun(t.Context())
	var hosts []string
	for _, s := range p.Steps {
		hosts = append(hosts, s.Host) // web1 runs on h1, and h2 has its replica
	}
	if err != nil || !slices.Equal(slices.Compact(hosts), []string{"h1", "h2", "h3"}) {
		t.Errorf("got %+v, %v, want the hosts in the order h1, h2, h3", p.Steps, err)
	}
}

func TestRestartModeHasNoStandbyToKill(t *testing.T) {
	for mode, want := range map[core.Mode][]string{core.Buffer: {"h1", "h2"}, core.ModeRestart: {"h1"}} {
		f := newFake()
		f.status.Protections[0].Mode = mode
		p, err := campaign(t, f).DryRun(t.Context())
		var hosts []string
		for _, s := range p.Steps {
			if s.Fault == "qemu-killed" {
				hosts = append(hosts, s.Host)
			}
		}
		if err != nil || !slices.Equal(hosts, want) {
			t.Errorf("%s mode: got qemu-killed on %v (%v), want it on %v", mode, hosts, err, want)
		}
	}
}

// TestRefusals checks which faults are refused, and which are still allowed.
func TestRefusals(t *testing.T) {
	for name, c := range map[string]struct {
		change          func(*fake)
		host, why, does string // does is a fault that is still allowed on that host
	}{
		"another guest": {func(f *fake) {
			h := f.hosts["h1"]
			h.Guests = append(h.Guests, "db7")
			f.hosts["h1"] = h
		}, "h1", "it would also affect db7", "qemu-killed"},
		"this host": {func(*fake) {}, "h3", "this command is running there", ""},
		"few managers": {func(f *fake) {
			f.status.Nodes[2].Manager = false
		}, "h2", "1 of 2 would be left", "qemu-killed"},
		"it would be lost": {func(f *fake) {
			f.deaths[0].Guests[0].Survives = false
		}, "h1", "web1 might not survive it", ""},
		"no program": {func(f *fake) {
			h := f.hosts["h2"]
			h.Lacks = map[string]string{"management-network-cut": "this host has no iptables"}
			f.hosts["h2"] = h
		}, "h2", "no iptables", "reboot"},
		"it says nothing": {func(f *fake) { delete(f.hosts, "h2") }, "", "", "reboot"},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFake()
			c.change(f)
			p, err := campaign(t, f).DryRun(t.Context())
			if err != nil || p.Unwell != "" || len(f.ordered) > 0 {
				t.Fatalf("got %+v, %v and the faults %q, want a healthy plan and no fault", p, err, f.ordered)
			}
			if c.why != "" && !slices.ContainsFunc(p.Left, func(s Skipped) bool {
				return s.Host == c.host && strings.Contains(s.Why, c.why)
			}) {
				t.Errorf("got %+v, want %s skipped because of %q", p.Left, c.host, c.why)
			}
			for _, s := range p.Steps {
				if s.Host == c.host && !s.fault.Guest && c.why != "" && c.does == "qemu-killed" {
					t.Errorf("got the step %v, want it skipped", s)
				}
			}
			if c.does != "" && !slices.ContainsFunc(p.Steps, func(s Step) bool { return s.Fault == c.does }) {
				t.Errorf("got %+v, want a step with %s", p.Steps, c.does)
			}
		})
	}
}

// TestUnwell checks that no fault is injected into an unhealthy cluster.
func TestUnwell(t *testing.T) {
	for why, change := range map[string]func(*fake){
		"h2 is silent":              func(f *fake) { f.status.Nodes[1].State = "silent" },
		"h2 is shutting down":       func(f *fake) { f.status.Nodes[1].Leaving = true },
		"has no leader":             func(f *fake) { f.status.Leader = "" },
		"web1 is syncing":           func(f *fake) { f.status.Protections[0].Phase = core.Syncing },
		"web1 is moving":            func(f *fake) { f.status.Protections[0].Moving = true },
		"is not taking checkpoints": func(f *fake) { f.status.Protections[0].Stats = nil },
		"web1 is not protected":     func(f *fake) { f.status.Protections = nil },
		"reboot is still active":    func(f *fake) { f.hosts["h2"] = apiv1.Chaos{Fault: "reboot"} },
	} {
		f := newFake()
		change(f)
		p, err := campaign(t, f).DryRun(t.Context())
		if err != nil || !strings.Contains(p.Unwell, why) {
			t.Errorf("got %q, %v, want %q", p.Unwell, err, why)
		}
	}
}

// TestOptions checks that unknown fault names are rejected, and that a power cut needs a power command.
func TestOptions(t *testing.T) {
	for _, only := range []string{"nonsense", powerCut} {
		c := campaign(t, newFake())
		c.Only = []string{only}
		var e *apiv1.Error
		if _, err := c.DryRun(t.Context()); !errors.As(err, &e) || e.Advice == "" {
			t.Errorf("%s: got %v, want an error with advice", only, err)
		}
	}
}
