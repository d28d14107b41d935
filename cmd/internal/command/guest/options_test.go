package guest

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/spf13/pflag"

	"github.com/hamgr/hamgr/cmd/internal/command"
	"github.com/hamgr/hamgr/cmd/internal/guestfile"
	"github.com/hamgr/hamgr/hamgr/api"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/apiv1/finding"
	"github.com/hamgr/hamgr/hamgr/cluster"
	"github.com/hamgr/hamgr/hamgr/cluster/clustertest"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/hosts"
	"github.com/hamgr/hamgr/hamgr/hosts/hoststest"
	"github.com/hamgr/hamgr/hamgr/transport"
	"github.com/hamgr/hamgr/test/check"
)

// optionCase takes one option through the real commands, API and state machine.
type optionCase struct {
	needs  string // other flags without which the option is invalid
	value  string // is not the default
	reset  string // the flag that restores the default; empty if the option is fixed
	stored string // appears in the JSON of the guest's policy
}

const (
	withProbe    = "--probe=agent"
	withRestarts = withProbe + " --on-failure=restart"
)

var optionCases = map[string]optionCase{
	"backup":         {value: "h2", stored: `"pinned_backup":"h2"`},
	"input":          {value: "off", stored: `"input":false`},
	"copy_shared":    {value: "true", stored: `"copy_shared":true`},
	"overlay":        {value: "true", stored: `"copy_shared":false`},
	"mode":           {"", "checkpoint", "--mode=buffer", `"mode":"checkpoint"`},
	"on_loss":        {"", "restart", "--on-loss=stop", `"on_loss":"restart"`},
	"prefer":         {"", "h2", "--prefer=", `"prefer":"h2"`},
	"anti_affinity":  {"", "web", "--anti-affinity=", `"anti_affinity":"web"`},
	"after":          {"", "db1", "--after=", `"after":["db1"]`},
	"unbuffered":     {"", "udp:10000-20000", "--unbuffered=", `"unbuffered":["udp:10000-20000"]`},
	"accept":         {"", "clock", "--accept=", `"accept":["clock"]`},
	"after_timeout":  {"", "7s", "--after-timeout=5m", `"after_limit_ns":7000000000`},
	"epoch":          {"", "40ms", "--max-pause=50", `"epoch_ns":40000000`},
	"max_pause":      {"", "20", "--max-pause=50", `"max_pause_percent":20`},
	"probe":          {"", "agent", "--probe=", `"url":"agent"`},
	"probe_interval": {withProbe, "7s", "--probe-interval=2s", `"interval_ns":7000000000`},
	"probe_timeout":  {withProbe, "2s", "--probe-timeout=0", `"timeout_ns":2000000000`},
	"probe_failures": {withProbe, "7", "--probe-failures=3", `"failures":7`},
	"on_failure":     {withProbe, "restart", "--on-failure=alarm", `"restart_after_ns":120000000000`},
	"restart_after":  {withRestarts, "70s", "--restart-after=2m", `"restart_after_ns":70000000000`},
	"max_restarts":   {withRestarts, "7", "--max-restarts=3", `"restarts_per_hour":7`},
}

var allOptions = apiv1.SelectOptions(func(apiv1.Option) bool { return true })

func TestEveryOption(t *testing.T) {
	for _, o := range allOptions {
		// The API changes the options of a guest that has been off by itself. For others, the command sends a change.
		for _, wasOff := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s/was off=%v", o.Key, wasOff), func(t *testing.T) { testOption(t, o, wasOff) })
		}
	}
}

func testOption(t *testing.T, o apiv1.Option, wasOff bool) {
	c, n := optionCases[o.Key], newLeader(t, wasOff)
	protect := "protect web1 --wait=false " + c.needs
	set := protect + " --" + o.Flag() + "=" + c.value
	step := func(line string, code int, isSet bool) {
		t.Helper()
		n.hamgr(code, line)
		policy, _ := json.Marshal(n.State().Protections["web1"].Order)
		if !bytes.Contains(policy, []byte("copy_shared")) {
			policy = append(policy, `"copy_shared":false`...)
		}
		if strings.Contains(string(policy), c.stored) != isSet {
			t.Fatalf("after hamgr %s, the policy is %s; it should contain %s: %v", line, policy, c.stored, isSet)
		}
	}

	step(set, 0, true)
	with := n.export()
	step("protect web1 --wait=false --"+otherOption(o), 0, true)
	n.forget("web1")
	step("apply -y "+with, 0, true)
	n.forget("web1")
	if o.Key == "copy_shared" { // This is the default.
		protect += " --overlay"
	}
	step(protect, 0, false)
	if o.Fixed() {
		step(set, command.ExitConflict, false)
		step("apply -y "+with, 2, false)
		return
	}
	without := n.export()
	step(set, 0, true)
	step(protect+" "+c.reset, 0, false)
	step("apply -y "+with, 0, true)
	step("apply -y "+without, 0, false)
}

// otherOption returns a flag that must leave o unchanged.
func otherOption(o apiv1.Option) string {
	if o.Key == "prefer" {
		return "anti-affinity=web"
	}
	return "prefer=h2"
}

// TestNoOptionIsMissing fails for a flag, a key or a request field that TestEveryOption does not cover.
func TestNoOptionIsMissing(t *testing.T) {
	var table, flags, keys []string
	for _, o := range allOptions {
		table = append(table, o.Key)
	}
	(&app{&command.App{}}).protect().Flags().VisitAll(func(f *pflag.Flag) {
		if !slices.Contains([]string{"lose-newer-writes", "wait", "timeout", "yes"}, f.Name) { // These are not stored.
			flags = append(flags, strings.ReplaceAll(f.Name, "-", "_"))
		}
	})
	for field := range reflect.TypeFor[guestfile.Options]().Fields() {
		key, _, _ := strings.Cut(field.Tag.Get("yaml"), ",")
		keys = append(keys, key)
	}
	want := slices.Sorted(maps.Keys(optionCases))
	for name, got := range map[string][]string{"apiv1/options.go": table, "hamgr protect": flags, "hamgr apply": keys} {
		if slices.Sort(got); !slices.Equal(got, want) {
			t.Errorf("%s has the options %v, but optionCases has %v", name, got, want)
		}
	}

	line := "protect web1 --wait=false --lose-newer-writes"
	for _, o := range allOptions {
		line += " --" + o.Flag() + "=" + optionCases[o.Key].value
	}
	n := newLeader(t, false)
	n.hamgr(2, line)                    // --overlay contradicts --copy-shared.
	n.hamgr(0, line+" --overlay=false") // n.request keeps the field from the first request.
	change := n.request.Change(allOptions)
	change.SoloSeconds = new(1) // This belongs to hamgr solo.
	for _, request := range []any{n.request, *n.request.Probe, change} {
		for field, value := range reflect.ValueOf(request).Fields() {
			if value.IsZero() {
				t.Errorf("no option sets %T.%s", request, field.Name)
			}
		}
	}
}

// A script may pass a variable that is not set.
func TestEmptyModeAndLossPolicyChangeNothing(t *testing.T) {
	n := newLeader(t, false)
	n.hamgr(0, "protect web1 --wait=false --mode=checkpoint --on-loss=restart")
	n.hamgr(0, "protect web1 --mode= --on-loss= --prefer=h2")
	if p := n.State().Protections["web1"]; p.Mode != core.Checkpoint || p.OnLoss != core.OnLossRestart {
		t.Errorf("got the mode %s and the policy %s", p.Mode, p.OnLoss)
	}
}

// leader is the real API of h1, without Raft.
type leader struct {
	api.Cluster // nil: the tests use only the methods below
	api.Network

	t        *testing.T
	url      string
	wasOff   bool
	managers *clustertest.Cluster

	mu      sync.Mutex
	request apiv1.ProtectRequest // the last one
}

func newLeader(t *testing.T, wasOff bool) *leader {
	n := &leader{t: t, wasOff: wasOff, managers: clustertest.New(t, "h1", "h2")}
	n.managers.EditState(func(s *core.State) { s.Managers = map[string]string{"h1": ""} })
	handler := (&api.Server{
		Node: "h1", Cluster: n, Network: n, Host: hoststest.With(hosts.Failing(nil), willingHost{}),
		Candidates: cluster.NewCandidates(willingCandidates{}),
		Endpoint:   &transport.Endpoint{}, // It has no address, so requests to h2 fail without being sent.
		Liveness:   func() map[string]api.NodeLiveness { return map[string]api.NodeLiveness{"h2": {State: "alive"}} },
		View: func() core.View {
			return core.View{Now: time.Now(), Alive: []string{"h1", "h2"},
				Dead: func(string) (bool, string) { return false, "" }}
		},
	}).Handler()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodPost && r.URL.Path == "/v1/protections" {
			body, _ := io.ReadAll(r.Body)
			r.Body = io.NopCloser(bytes.NewReader(body))
			n.mu.Lock()
			_ = json.Unmarshal(body, &n.request)
			n.mu.Unlock()
		}
		handler.ServeHTTP(w, r)
	}))
	t.Cleanup(server.Close)
	n.url = server.URL
	n.hamgr(0, "protect db1 --wait=false")
	return n
}

// hamgr runs a command line, checks its exit code, and returns its output.
func (n *leader) hamgr(want int, line string) string {
	n.t.Helper()
	var out, errOut strings.Builder
	if code := run(n.t.Context(), append(strings.Fields(line), "--url", n.url), &out, &errOut); code != want {
		n.t.Fatalf("hamgr %s: got exit code %d, want %d\n%s%s", line, code, want, &out, &errOut)
	}
	return out.String()
}

// export writes the guests' options to a file, and returns its path.
func (n *leader) export() string {
	path := filepath.Join(n.t.TempDir(), "guests.yaml")
	check.Must(n.t, os.WriteFile(path, []byte(n.hamgr(0, "status -o yaml")), 0o600))
	return path
}

func (n *leader) forget(guest string) {
	n.managers.EditState(func(s *core.State) {
		delete(s.Protections, guest)
		delete(s.Definitions, guest)
		s.Index++
	})
}

func (n *leader) State() core.State {
	s := n.managers.State().Clone()
	for name, p := range s.Protections {
		p.WasOff = n.wasOff
		// The hosts finish their work immediately.
		p.Phase, p.Mode, p.WantedMode = core.Protected, cmp.Or(p.WantedMode, p.Mode), ""
		s.Protections[name] = p
	}
	return s
}

func (n *leader) Propose(ctx context.Context, c core.Command) error {
	return n.managers.Propose(ctx, c)
}

func (n *leader) Watch() (<-chan struct{}, func())                { return n.managers.Watch() }
func (n *leader) LatestState(context.Context) (core.State, error) { return n.State(), nil }
func (n *leader) IsLeader() bool                                  { return true }
func (n *leader) Leader() (name, addr string)                     { return "h1", "" }
func (n *leader) Faults() []core.Unfit                            { return nil }

// riskyGuest has no agent.
const riskyGuest = "appliance"

// willingHost runs every guest.
type willingHost struct{}

func (willingHost) Domain(_ context.Context, name string, _ uint64) (apiv1.DomainInfo, error) {
	var found apiv1.GuestFindings
	if name == riskyGuest {
		found.Risks = finding.List{finding.Block(core.RiskClock, "it loses time").Advise("install the agent")}
	}
	return apiv1.DomainInfo{
		Findings: &found, Disks: name == riskyGuest,
		Name: name, UUID: "uuid-" + name, MemoryBytes: 1 << 30, Running: true, SharedDisks: []string{"vda (NFS)"},
	}, nil
}

func (willingHost) Definition(context.Context, string) (string, error) { return "<domain/>", nil }

type willingCandidates struct{}

func (willingCandidates) Needs(context.Context, core.State, core.Protection) (json.RawMessage, error) {
	return nil, nil
}

func (willingCandidates) Assess(context.Context, core.Node, json.RawMessage) (finding.List, error) {
	return nil, nil
}

func (willingCandidates) TestStart(context.Context, core.State, core.Protection, string) error {
	return nil
}
