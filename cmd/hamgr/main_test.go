package main

import (
	"bytes"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/cmd/internal/command"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/config"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/commandtest"
)

func newNode(t *testing.T) *commandtest.Node { return commandtest.New(t, run) }

func TestHostUsage(t *testing.T) {
	n := newNode(t)
	n.Want(t, 2, "", `"h1" is not name=address`, "serve", "--managers", "h1")
	n.Want(t, 1, "", "none.yaml", "serve", "--config", filepath.Join(t.TempDir(), "none.yaml"))
	if len(n.Asked) > 0 {
		t.Error(n.Asked)
	}
	for _, c := range (&app{&command.App{}}).root().Commands() {
		if c.Short == "" || c.Example == "" && !c.HasSubCommands() {
			t.Errorf("%s lacks a description or an example", c.Name())
		}
	}
}

func TestRecoverCommand(t *testing.T) {
	n := newNode(t)
	n.Answers["POST /v1/recover"] = []any{apiv1.Managers{Managers: []apiv1.NodeStatus{{Node: core.Node{Name: "h1"}, Manager: true}}, Majority: 1}}
	n.Want(t, 0, "The cluster continues without h3 and h4\nMANAGER", "", "cluster", "recover", "--without", "h3,h4")
}

func TestConfiguration(t *testing.T) {
	file := filepath.Join(t.TempDir(), "hamgr.yaml")
	text := "node: h2\naddr: 10.0.0.2\nsocket: /run/other.sock\nmanagers: {h1: 10.0.0.1, h2: 10.0.0.2, h3: 10.0.0.3}\n"
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	flags := config.Config{DataDir: "/var/data"}
	c, err := configuration(file, "", flags)
	if err != nil || c.Node != "h2" || c.Socket != "/run/other.sock" || c.DataDir != "/var/data" {
		t.Fatalf("%+v, %v", c, err)
	}
	flags.Node, flags.Addr = "h1", "10.0.0.1"
	c, err = configuration(file, "h1=10.0.0.1", flags)
	if err != nil || c.Node != "h1" || fmt.Sprint(c.Managers) != "map[h1:10.0.0.1]" {
		t.Fatalf("%+v, %v", c, err)
	}
	if _, err := configuration(file, "h1=10.0.0.9", flags); err == nil || !strings.Contains(err.Error(), "10.0.0.9") {
		t.Errorf("%v", err)
	}
}

// TestJoinNeedsItsDirectory: a token is good once. It is not spent by a host that cannot keep what it gets for it.
func TestJoinNeedsItsDirectory(t *testing.T) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	go func() {
		if conn, err := ln.Accept(); err == nil {
			t.Error("the token was sent")
			conn.Close()
		}
	}()
	n := newNode(t)
	config := filepath.Join(t.TempDir(), "hamgr.yaml")
	if err := os.WriteFile(config, []byte("data_dir: "+t.TempDir()+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	n.Want(t, 1, "", "cannot be written", "join", ln.Addr().String()+"/h2/00/secret", "--config", config, "--identity", "/proc/none/identity")
	n.Want(t, 1, "", "this host is not part of a cluster yet", "token", "create", "h3", "--config", config, "--identity", t.TempDir())
}

// TestAddressIsFinal: what cannot be the host's address is refused before the host joins with another one.
func TestAddressIsFinal(t *testing.T) {
	n := newNode(t)
	config := filepath.Join(t.TempDir(), "hamgr.yaml")
	if err := os.WriteFile(config, []byte("data_dir: "+t.TempDir()+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	for addr, says := range map[string]string{
		"kvm3-storage": `"kvm3-storage" is not the IP address of a host`,
		"0.0.0.0":      `"0.0.0.0" is not the IP address of a host`,
		"192.0.2.1":    "pass --addr with a permanent address", // reserved for documentation
	} {
		n.Want(t, 2, "", says, "join", "127.0.0.1:1/h2/00/secret", "--addr", addr, "--config", config, "--identity", t.TempDir())
	}
	n.Want(t, 2, "", `"kvm1" is not the IP address of a host`, "cluster", "init", "--addr", "kvm1", "--config", config, "--identity", t.TempDir())
}

// TestChaosCommand: without --yes nothing is ordered, and what is missing is told before anything fails.
func TestChaosCommand(t *testing.T) {
	n := newNode(t)
	n.Want(t, 2, "", "cannot be run through the remote host", "chaos", "web1")
	socket := filepath.Join(t.TempDir(), "hamgr.sock")
	l, err := net.Listen("unix", socket)
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	go http.Serve(l, n.Config.Handler)

	st := apiv1.Status{Node: "h3", Leader: "h1", Index: 7}
	for i, name := range []string{"h1", "h2", "h3"} {
		st.Nodes = append(st.Nodes, apiv1.NodeStatus{Node: core.Node{Name: name}, Manager: true, State: "alive"})
		host := []any{apiv1.Chaos{Node: name, Guests: []string{"web1", "db1"}[:2-i/2]}}
		n.Answers["GET /v1/nodes/"+name+"/chaos"], n.Answers["PUT /v1/nodes/"+name+"/chaos"] = host, host
	}
	for _, name := range []string{"web1", "db1"} {
		p := apiv1.ProtectionStatus{Stats: &apiv1.Stats{Session: true}}
		p.Domain, p.Primary, p.Backup, p.Phase = name, "h1", "h2", core.Protected
		st.Protections = append(st.Protections, p)
	}
	st.Protections[1].Probe.URL = "http://127.0.0.1:1/"
	n.Answers["GET /v1/status"] = []any{st}
	n.Answers["GET /v1/if-dead"] = []any{[]core.HostDeath{}}
	oldReport := filepath.Join(t.TempDir(), "report.html")
	if err := os.WriteFile(oldReport, []byte("old"), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		code int
		want string
		args []string
	}{
		{3, "web9 is not protected", []string{"web9"}},
		{2, "no service address is known for web1", []string{"web1", "--yes"}},
		{0, "and --probe with the address", []string{"web1"}},
		{2, "does not name a guest", []string{"web1", "db1", "--probe", "tcp://127.0.0.1:1"}},
		{2, `unknown fault "nonsense"`, []string{"db1", "--only", "nonsense"}},
		{2, `unknown fault "typo"`, []string{"db1", "--yes", "--only", "typo", "--report", oldReport}},
		{2, "power faults are disabled", []string{"db1", "--only", "power-cut"}},
		{2, "must be positive", []string{"db1", "--yes", "--for", "0s"}},
		{0, "it would also affect web1", []string{"db1"}},
		{0, "To run the test, add --yes.", []string{"web1", "db1", "--probe", "web1=tcp://127.0.0.1:1"}},
		{2, "no such file", []string{"db1", "--yes", "--report", "/nonsense/report.html"}},
		{1, "db1 does not respond at http://127.0.0.1:1/", []string{"db1", "--yes"}},
	} {
		var out bytes.Buffer
		code := run(t.Context(), append([]string{"chaos", "--socket", socket}, c.args...), &out, &out)
		if code != c.code || !strings.Contains(out.String(), c.want) {
			t.Errorf("%q: exit %d\n%s\nwant %d, %q", c.args, code, out.String(), c.code, c.want)
		}
	}
	if text, err := os.ReadFile(oldReport); string(text) != "old" {
		t.Errorf("got %q and %v, want the old report after a refused command", text, err)
	}
	if orders := n.Count("POST"); orders > 0 {
		t.Errorf("%q", n.Asked)
	}
}
