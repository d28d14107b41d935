package serve

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/client"
	"github.com/hamgr/hamgr/hamgr/config"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/identity"
	"github.com/hamgr/hamgr/hamgr/transport"
	"github.com/hamgr/hamgr/test/check"
	"github.com/hamgr/hamgr/test/inspector/strict"
)

// TestNextManager checks that the number of managers is odd, in any order of joining. A second witness stands by until
// it is needed.
func TestNextManager(t *testing.T) {
	host, witness := core.Node{}, core.Node{Witness: true}
	for _, c := range []struct {
		what     string
		managers []string
		want     string
	}{
		{"it has not caught up", nil, ""},
		{"one host decides alone", []string{"h1"}, "h2"},
		{"two hosts decide", []string{"h1", "h2"}, "w1"},
		{"the other witness decides with them", []string{"h1", "h2", "w2"}, ""},
		{"the other witness was removed", []string{"h1", "h2"}, "w1"},
		{"four decide", []string{"h1", "h2", "h3", "h4"}, "w1"},
	} {
		s := core.State{
			Nodes:    map[string]core.Node{"h1": host, "h2": host, "w1": witness, "w2": witness},
			Managers: map[string]string{},
		}
		for _, m := range c.managers {
			s.Managers[m] = "an address"
		}
		if got := nextManager(s, "w1"); got != c.want {
			t.Errorf("%s: %q is the next manager, not %q", c.what, got, c.want)
		}
	}

	alone := core.State{
		Nodes: map[string]core.Node{"h1": host, "w1": witness}, Managers: map[string]string{"h1": "an address"},
	}
	if got := nextManager(alone, "w1"); got != "" {
		t.Errorf("there is one host, and %q is the next manager: then neither could be spared", got)
	}
}

// TestWitnessIsSmall checks that the witness depends on neither libvirt nor a C library, so that it can run on a
// router.
func TestWitnessIsSmall(t *testing.T) {
	c := exec.CommandContext(t.Context(), "go", "list", "-deps", "github.com/hamgr/hamgr/cmd/hamgr-witness")
	c.Env = append(c.Environ(), "CGO_ENABLED=0", "GOARCH=arm64")
	list, err := c.Output()
	if err != nil {
		t.Fatal(err)
	}
	heavy := regexp.MustCompile(`(?m)^(runtime/cgo|.*libvirt.*|github.com/hamgr/hamgr/(qmp|hamgr/agent|hamgr/domain|hamgr/serve/host).*)$`)
	if found := heavy.FindAllString(string(list), -1); len(found) > 0 {
		t.Errorf("cmd/hamgr-witness imports %q; what only hosts need belongs to hamgr/serve/host", found)
	}
}

// TestAlarmsOfANode checks that a whole node's alarms reach its receivers and appear in its API.
func TestAlarmsOfANode(t *testing.T) {
	inspector, hook := strict.New("doctor"), strict.New("webhook")
	news := strict.NewNews()
	a, b := httptest.NewServer(news.Of(inspector)), httptest.NewServer(news.Of(hook))
	defer a.Close()
	defer b.Close()

	const addr = "127.0.31.1"
	c := config.Default()
	dir := t.TempDir()
	c.Node, c.Addr, c.Managers, c.Port = "h1", addr, map[string]string{"h1": addr}, 20000+os.Getpid()%10000
	c.DataDir, c.Identity, c.Socket, c.RunDir = dir, filepath.Join(dir, "identity"), filepath.Join(dir, "sock"), dir
	c.InspectorURL, c.Alarms = a.URL, []config.Receiver{{Type: "webhook", URL: b.URL}}
	if err := c.Validate(); err != nil {
		t.Fatal(err)
	}

	authority, err := identity.NewAuthority(c.Cluster)
	if err == nil {
		err = authority.Enroll(c.Identity, c.Node, netip.MustParseAddr(addr))
	}
	if err != nil {
		t.Fatal(err)
	}

	systemd := listenAsSystemd(t)
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- Run(ctx, c, "test", Witness{}) }()
	defer func() {
		cancel()
		if err := check.Receive(t, ended, "the witness ends"); err != nil {
			t.Error(err)
		}
	}()

	if said, err := systemd.read(); err != nil || said != "READY=1" {
		t.Fatalf("got %q, %v, want READY=1", said, err)
	}
	api := client.NewSocketClient(c.Socket)
	for _, name := range []string{"h2", "h3"} { // these hosts send no heartbeats
		n := core.Node{Name: name, ID: name, Addr: "127.0.31." + name[1:], RunID: core.NewRunID(name)}
		if err := api.Propose(ctx, core.Command{Kind: core.RegisterNode, Node: &n}); err != nil {
			t.Fatal(err)
		}
	}

	p := core.Protection{
		Order: core.Order{Domain: "web1", UUID: "u", Mode: core.Buffer}, Owner: core.Owner{Primary: "h2", Backup: "h3"},
	}
	for _, c := range []core.Command{
		{Kind: core.Protect, Protection: &p}, {Kind: core.GoSolo, Generation: 1, Cause: "h3 is silent"},
	} {
		c.Domain = "web1"
		if err := api.Propose(ctx, c); err != nil {
			t.Fatal(err)
		}
	}

	for _, r := range []*strict.Receiver{inspector, hook} {
		news.Await(t, "it is told", func() bool { return strings.Contains(fmt.Sprint(r.Taken()), "web1") })
	}
	var list []apiv1.Alarm
	if err := api.Do(ctx, http.MethodGet, "/v1/alarms", nil, &list); err != nil || len(list) != 1 ||
		list[0].Guest != "web1" || list[0].Since.IsZero() {
		t.Errorf("got %+v, %v, want one alarm for web1", list, err)
	}

	var tests []apiv1.AlarmTest
	if err := api.Do(ctx, http.MethodPost, "/v1/alarms/test", nil, &tests); err != nil || len(tests) != 2 ||
		tests[0].Problem+tests[1].Problem != "" {
		t.Errorf("got %+v, %v, want two successful tests", tests, err)
	}
}

func TestWitnessCannotBecomeAHost(t *testing.T) {
	s, h1, _, w1 := withWitness(t)
	if conn, err := w1.Endpoint.Dial(t.Context(), transport.Join, h1.cfg.Addr); err == nil {
		if key, _ := io.ReadAll(conn); len(key) > 0 {
			t.Error("the witness got the CA key")
		}
		conn.Close()
	}
	asHost := h1.State().Nodes["w1"]
	asHost.Witness = false
	if err := w1.calls(h1).Propose(t.Context(), core.Command{Kind: core.RegisterNode, Node: &asHost}); !errors.Is(err,
		core.ErrBadCommand) {
		t.Errorf("registration as a host: got %v, want a final refusal", err)
	}
	admit := core.Command{Kind: core.Admit, Node: &core.Node{Name: "h9"}, Certificate: "f"}
	if err := w1.calls(h1).Propose(t.Context(), admit); err == nil || apiv1.AsError(err).Code != apiv1.CodeForbidden {
		t.Errorf("another command: got %v, want forbidden", err)
	}
	w1.stop()

	token, err := identity.InviteWitness(h1.cfg.Identity, h1.endpoint(), "w2", time.Hour)
	check.Must(t, err)
	w2 := s.machine("w2")
	check.Must(t, w2.join(token))
	for _, m := range []*testNode{w1, w2} {
		err := Run(t.Context(), m.cfg, "test", fakeHost{})
		if err == nil || !strings.Contains(err.Error(), "cannot run as a host") {
			t.Errorf("%s started as a host: got %v, want a refusal", m.cfg.Node, err)
		}
	}
}

// A witness has no disks, so its registration must not influence the generations of guests.
func TestWitnessRegistersOnlyItself(t *testing.T) {
	_, h1, _, w1 := withWitness(t)
	self := h1.State().Nodes["w1"]
	self.Version = "changed"
	c := core.Command{
		Kind: core.RegisterNode, Node: &self, Generation: core.MaxGeneration, Cause: "a cause",
		Inventory: &core.Inventory{"u": {core.MaxGeneration - 1}},
	}
	check.Must(t, w1.calls(h1).Propose(t.Context(), c))
	check.Until(t, "the registration", func() bool { return h1.State().Nodes["w1"].Version == "changed" })
	s := h1.State()
	hasCause := slices.ContainsFunc(s.Events, func(e core.Event) bool { return e.Cause == c.Cause })
	if s.GenerationFloor > 0 || len(s.Inherited) > 0 || hasCause {
		t.Errorf("got generation %d, the copies %v and the events %v, want nothing of the command but its node",
			s.GenerationFloor, s.Inherited, s.Events)
	}
	self.Problem = strings.Repeat("x", 100<<10)
	if err := w1.calls(h1).Propose(t.Context(), c); !errors.Is(err, core.ErrBadCommand) {
		t.Errorf("a huge registration: got %v, want a final refusal", err)
	}
}
