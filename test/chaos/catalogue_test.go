package main

import (
	"context"
	"encoding/json"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hamgr/hamgr/internal/catalogue"
	"github.com/hamgr/hamgr/test/check"
	"github.com/hamgr/hamgr/test/lab"
)

var must = check.Must

func TestMain(m *testing.M) {
	lab.Init()
	os.Exit(m.Run())
}

func all(t *testing.T) []catalogue.Fault {
	t.Helper()
	list, err := catalogue.List(catalogue.ForTests)
	must(t, err)
	return list
}

// TestCatalogueIsSound: every fault has a name of its own, and its scripts are sh.
func TestCatalogueIsSound(t *testing.T) {
	names := map[string]bool{}
	for _, f := range all(t) {
		if names[f.Name] {
			t.Errorf("two faults are called %s", f.Name)
		}
		names[f.Name] = true
		if f.External() {
			continue
		}
		for _, script := range []string{script(f, f.Prelude(labSite, "id"), f.Lasts[1]), f.Prelude(labSite, "id") + f.Seen} {
			cmd := exec.Command("sh", "-n")
			cmd.Stdin = strings.NewReader(script)
			if out, err := cmd.CombinedOutput(); err != nil {
				t.Errorf("%s: %v: %s\n%s", f.Name, err, out, script)
			}
		}
	}
	fit, err := choose(all(t), string(lab.Container), nil)
	must(t, err)
	for _, f := range fit { // a container's clock and disk are this machine's
		if strings.Contains(f.Do, "date -s") || strings.Contains(f.Do, "fsfreeze") || strings.Contains(f.Do, "sysrq") {
			t.Errorf("%s is not for containers", f.Name)
		}
	}
	if _, err := choose(all(t), string(lab.Container), []string{"clock-ahead"}); err == nil {
		t.Error("clock-ahead is taken for containers")
	}
}

func TestBadCatalogues(t *testing.T) {
	good := "{name: a, what: b, on: [primary], lasts: [1s, 2s], do: x, undo: y, seen: z}"
	if _, err := catalogue.Parse([]byte("- " + good)); err != nil {
		t.Fatal(err)
	}
	for from, to := range map[string]string{
		"on: [primary]": "on: [nobody]", "lasts: [1s, 2s], ": "", "undo: y, ": "", "seen: z": "sean: z", "[1s, 2s]": "[2s, 1s]", "what: b": "what: '{c}'", "do: x, ": "",
		"name: a": "name: a, port: loose", "do: x": "do: x, part: fan", "undo: y": "undo: y, part: network, leave: 1s",
	} {
		if _, err := catalogue.Parse([]byte("- " + strings.Replace(good, from, to, 1))); err == nil {
			t.Errorf("%s instead of %s is accepted", to, from)
		}
	}
}

// TestSchedules: a seed gives the same schedules again, in any order, and what a report
// says of one can be given back.
func TestSchedules(t *testing.T) {
	list := all(t)
	const runs = 2000
	doubled, stay, names, guests, meant := 0, 0, map[string]bool{}, []string{"g1", "g2", "g3"}, map[string]int{}
	for n := range runs {
		steps := draw(list, guests, 7, n)
		if again := draw(list, guests, 7, n); !reflect.DeepEqual(steps, again) {
			t.Fatalf("run %d: %v, and then %v", n, steps, again)
		}
		if len(steps) == 2 && steps[1].After.Duration < time.Second {
			doubled++
		}
		for i, s := range steps {
			if s.Stays {
				stay++
			}
			if i == 0 && len(s.fault.With) > 0 && (len(steps) != 2 || steps[1].On != primary) {
				t.Errorf("got the steps %v, want a second fault on the primary that reveals the first", steps)
			}
			if s.fault.Alone && len(steps) > 1 {
				t.Errorf("got %v, want %s alone", steps, s.Fault)
			}
			names[s.Fault] = true
			meant[s.Guest]++
			if l := s.Lasts.Duration; l < s.fault.Lasts[0] || l > s.fault.Lasts[1] {
				t.Errorf("%v", s)
			}
		}
	}
	if len(meant) != len(guests) {
		t.Errorf("guests whose hosts fail: %v", meant)
	}
	if doubled < 50 || stay == 0 || len(names) != len(list) {
		t.Errorf("%d of %d runs have two faults; %d of %d faults occur", doubled, runs, len(names), len(list))
	}
	steps := draw(list, guests, 7, 0)
	text, err := json.Marshal(steps)
	must(t, err)
	path := filepath.Join(t.TempDir(), "schedule")
	must(t, os.WriteFile(path, text, 0o600))
	if back, err := readSchedule(path, list, guests); err != nil || !reflect.DeepEqual(back, steps) {
		t.Errorf("%v became %v (%v)", steps, back, err)
	}
	for _, bad := range []string{"[]", "[{fault: nonsense}]", "[{fault: power-off, weight: 3}]", "[{fault: qemu-killed, lasts: 1s}]", "[{fault: qemu-killed, guest: g4}]"} {
		must(t, os.WriteFile(path, []byte(bad), 0o600))
		if _, err := readSchedule(path, list, guests); err == nil {
			t.Errorf("%s is accepted", bad)
		}
	}
}

func TestDrawnFaultsHaveATarget(t *testing.T) {
	for protect, lacksStandby := range map[string][]string{"": {"g3"}, "--mode=restart": {"g1", "g2", "g3"}} {
		o := options{hosts: string(lab.Stock), nodes: 3, disks: true, protect: protect}
		must(t, o.prepare())
		for n := range 2000 {
			steps, err := o.steps(n)
			must(t, err)
			for _, s := range steps {
				needsStandby := slices.Contains([]string{"qemu-killed", "standby-stopped", "memory-short"}, s.Fault)
				if needsStandby && s.On == backup && slices.Contains(lacksStandby, s.Guest) {
					t.Fatalf("-protect %q: got %v, although that guest is in restart mode", protect, s)
				}
			}
			if steps[0].Fault == "standby-stopped" && steps[1].Guest != steps[0].Guest {
				t.Fatalf("got %v, want both faults on one guest", steps)
			}
		}
	}
	o := options{hosts: string(lab.Stock), nodes: 3, setup: setup{restart: true}, faults: "standby-stopped"}
	if o.prepare() == nil {
		t.Error("standby-stopped is accepted for guests in restart mode")
	}
}

func TestSpread(t *testing.T) {
	for on, want := range map[catalogue.Role]string{
		catalogue.All: "1s h3, 0s h1, 0s h2", catalogue.InTurn: "1s h3, 10s h1, 10s h2",
	} {
		s := step{On: on, After: span{time.Second}, Lasts: span{8 * time.Second}, Which: 20}
		var got []string
		for _, one := range s.spread(new(fake).hosts(), standing{Primary: "h3", Backup: "h1"}) {
			got = append(got, one.After.String()+" "+one.host)
		}
		if strings.Join(got, ", ") != want {
			t.Errorf("%s: got %q, want %s", on, got, want)
		}
	}
}

func TestGroups(t *testing.T) {
	for faults, want := range map[string]string{
		"": "power-off link-lost", "transient": "link-lost", "detour,power-off": "power-off management-switch-dead",
	} {
		o := options{hosts: string(lab.Stock), nodes: 3, volumes: true, faults: faults}
		must(t, o.prepare())
		for _, name := range []string{"power-off", "link-lost", "management-switch-dead"} {
			if _, err := named(o.use, name); (err == nil) != strings.Contains(want, name) {
				t.Errorf("-faults %q: got %s chosen: %v, want only %s", faults, name, err == nil, want)
			}
		}
	}
}

// fake is an executor of three hosts that answers every script alike.
type fake struct {
	says   string
	ran    []string
	on     []string // hosts that were given their power
	back   []string // those that have booted by themselves
	failed error    // of powerOn
}

func (f *fake) hosts() []string                        { return []string{"h1", "h2", "h3"} }
func (f *fake) powerOff(context.Context, string) error { return errors.New("no power switch") }
func (f *fake) powerOn(_ context.Context, host string) error {
	f.on = append(f.on, host)
	return f.failed
}
func (f *fake) down(context.Context, string) bool { return true }
func (f *fake) booted(host string) error {
	f.back = append(f.back, host)
	return nil
}
func (f *fake) run(_ context.Context, host, _ string) (string, error) {
	f.ran = append(f.ran, host)
	return f.says, nil
}

// TestInject: what cannot be done is told, and what cannot be undone is an error.
func TestInject(t *testing.T) {
	for _, c := range []struct {
		fault, says, missed string
		stuck               bool
	}{
		{"hamgr-stopped", "done\nundone\n", "", false},
		{"hamgr-stopped", "pkill: no such program\nfailed\n", "no such program", false},
		{"hamgr-stopped", "done\nstuck\n", "", true},
		{"power-off", "", "no power switch", false},
		{"power-off-everywhere", "", "no power switch", false},
	} {
		f, err := named(all(t), c.fault)
		must(t, err)
		x := &fake{says: c.says}
		in := injector{executor: x, site: labSite, now: func(string) (standing, error) { return standing{Primary: "h2", Backup: "h3"}, nil }}
		out, err := in.inject(t.Context(), []step{{Fault: f.Name, On: f.On[0], Lasts: span{time.Millisecond}, fault: f}})
		if f.On[0] == catalogue.Each {
			slices.SortFunc(out, func(a, b done) int { return strings.Compare(a.Host, b.Host) })
			out = out[1:] // That leaves h2 and h3.
		}
		if (err != nil) != c.stuck || out[0].Host != "h2" || !strings.Contains(out[0].Missed, c.missed) || (out[0].Missed == "") != (c.missed == "") {
			t.Errorf("%+v: %+v, %v", c, out, err)
		}
	}
}

// slowHost is an executor on which a fault is undone at a given time.
type slowHost struct {
	fake
	undone time.Time
}

func (h *slowHost) run(context.Context, string, string) (string, error) {
	if time.Now().Before(h.undone) {
		return "done\ng1 is syncing\n", nil
	}
	return "undone\n", nil
}

func TestSlowScripts(t *testing.T) {
	for _, c := range []struct {
		fault       string
		takes       time.Duration
		late, stuck bool
	}{
		{fault: "hamgr-stopped", takes: 19 * time.Second},
		{fault: "hamgr-stopped", takes: 22 * time.Second, late: true},
		{fault: "hamgr-stopped", takes: time.Hour, stuck: true},
		{fault: "hamgr-removed", takes: time.Minute},
	} {
		synctest.Test(t, func(t *testing.T) {
			f, err := named(all(t), c.fault)
			must(t, err)
			in := injector{executor: &slowHost{undone: time.Now().Add(c.takes)}}
			d := done{step: step{fault: f}}
			if err := in.end(t.Context(), &d, "id"); (err != nil) != c.stuck || (d.Late != "") != c.late {
				t.Errorf("%+v: got the error %v and the delay %q", c, err, d.Late)
			}
		})
	}
}

// TestHostsComeBack: a host that reboots is waited for, one that shuts itself down is booted, and what a
// guest's user wants is undone where the guest is by then.
func TestHostsComeBack(t *testing.T) {
	for _, c := range []struct {
		fault, says       string
		on, booted, asked string // hosts
	}{
		{"reboot", "back\n", "", "h1", "h1 h1"},
		{"shutdown", "", "h1", "", "h1 h1"},
		{"guest-suspended", "", "", "", "h1 h2"},
	} {
		f, err := named(all(t), c.fault)
		must(t, err)
		x, moved := &fake{says: c.says}, false
		in := injector{executor: x, site: labSite, now: func(string) (standing, error) {
			defer func() { moved = true }()
			if moved {
				return standing{Primary: "h2"}, nil
			}
			return standing{Primary: "h1"}, nil
		}}
		s := step{Fault: f.Name, On: primary, Guest: "g2", fault: f}
		if f.Lasts[1] > 0 {
			s.Lasts.Duration = time.Millisecond
		}
		out, err := in.inject(t.Context(), []step{s})
		if err != nil || out[0].Missed != "" || !out[0].Until.After(out[0].From) {
			t.Errorf("%s: %+v, %v", c.fault, out, err)
		}
		if got := strings.Join(x.on, " "); got != c.on {
			t.Errorf("%s: %q were booted", c.fault, got)
		}
		if got := strings.Join(x.back, " "); got != c.booted {
			t.Errorf("%s: %q are said to have booted", c.fault, got)
		}
		if got := strings.Join(x.ran, " "); got != c.asked {
			t.Errorf("%s: scripts ran on %q", c.fault, got)
		}
	}
}

// TestHostHangs: a host that does not shut down is told of.
func TestHostHangs(t *testing.T) {
	f, err := named(all(t), "shutdown")
	must(t, err)
	in := injector{executor: &fake{failed: errors.New("no power")}, site: labSite, now: func(string) (standing, error) { return standing{Primary: "h1"}, nil }}
	out, err := in.inject(t.Context(), []step{{Fault: f.Name, On: primary, Guest: "g1", Lasts: span{time.Millisecond}, fault: f}})
	if err != nil || out[0].Stuck != "no power" {
		t.Errorf("%+v, %v", out, err)
	}
}
