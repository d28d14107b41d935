package serve

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/client"
	"github.com/hamgr/hamgr/hamgr/config"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/identity"
	"github.com/hamgr/hamgr/test/check"
	"github.com/hamgr/hamgr/test/inspector/strict"
)

// TestNextManager: an odd number of managers decides, whatever joins first. A second witness stands by until it is needed.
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
		s := core.State{Nodes: map[string]core.Node{"h1": host, "h2": host, "w1": witness, "w2": witness}, Managers: map[string]string{}}
		for _, m := range c.managers {
			s.Managers[m] = "an address"
		}
		if got := nextManager(s, "w1"); got != c.want {
			t.Errorf("%s: %q is the next manager, not %q", c.what, got, c.want)
		}
	}
	alone := core.State{Nodes: map[string]core.Node{"h1": host, "w1": witness}, Managers: map[string]string{"h1": "an address"}}
	if got := nextManager(alone, "w1"); got != "" {
		t.Errorf("there is one host, and %q is the next manager: then neither could be spared", got)
	}
}

// TestWitnessIsSmall: a router has no libvirt, and no C library like that of the hosts.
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

// TestAlarmsOfANode: what a whole node decides reaches its receivers, and its API shows it.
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
		t.Fatal(said, err)
	}
	api := client.NewSocketClient(c.Socket)
	for _, name := range []string{"h2", "h3"} { // nobody hears them
		n := core.Node{Name: name, ID: name, Addr: "127.0.31." + name[1:], RunID: core.NewRunID(name)}
		if err := api.Propose(ctx, core.Command{Kind: core.RegisterNode, Node: &n}); err != nil {
			t.Fatal(err)
		}
	}
	p := core.Protection{Order: core.Order{Domain: "web1", UUID: "u", Mode: core.Buffer}, Owner: core.Owner{Primary: "h2", Backup: "h3"}}
	for _, c := range []core.Command{{Kind: core.Protect, Protection: &p}, {Kind: core.GoSolo, Generation: 1, Cause: "h3 is silent"}} {
		c.Domain = "web1"
		if err := api.Propose(ctx, c); err != nil {
			t.Fatal(err)
		}
	}
	for _, r := range []*strict.Receiver{inspector, hook} {
		news.Await(t, "it is told", func() bool { return strings.Contains(fmt.Sprint(r.Taken()), "web1") })
	}
	var list []apiv1.Alarm
	if err := api.Do(ctx, http.MethodGet, "/v1/alarms", nil, &list); err != nil || len(list) != 1 || list[0].Guest != "web1" || list[0].Since.IsZero() {
		t.Errorf("%+v %v", list, err)
	}
	var tests []apiv1.AlarmTest
	if err := api.Do(ctx, http.MethodPost, "/v1/alarms/test", nil, &tests); err != nil || len(tests) != 2 || tests[0].Problem+tests[1].Problem != "" {
		t.Errorf("%+v, %v", tests, err)
	}
}
