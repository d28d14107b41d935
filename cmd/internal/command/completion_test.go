package command

import (
	"bytes"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/commandtest"
)

func TestCompletion(t *testing.T) {
	n := newNode(t)
	s := commandtest.Protection(core.Protected, 1, func(p *apiv1.ProtectionStatus) { p.AntiAffinity = "web" })
	s.Nodes = []apiv1.NodeStatus{{Node: core.Node{Name: "h1"}, Manager: true}, {Node: core.Node{Name: "h2"}}}
	n.Answers["GET /v1/status"] = []any{s}
	n.Answers["GET /v1/guests"] = []any{[]apiv1.HostGuest{{Domain: "web1", Running: true, Protected: true}, {Domain: "web2", Running: true}, {Domain: "web3"}}}
	for want, args := range map[string][]string{"web2\nweb3\n:": {"protect", ""}, "web1\n:": {"move", ""}, "h1\nh2\n": {"protect", "x", "--backup", ""}, "web\n": {"protect", "x", "--anti-affinity", ""},
		"h2\n:4": {"move", "web1", ""}, "web1\nweb2\nweb3\n:": {"tune", ""},
		"h1\n:": {"manager", "remove", ""}, "h2\n:": {"manager", "add", ""}, "tcp://\nhttp://\n": {"protect", "x", "--probe", ""}} {
		var out, errOut bytes.Buffer
		run(t.Context(), append([]string{"__complete", "--url", n.URL}, args...), &out, &errOut)
		if !strings.HasPrefix(out.String(), want) {
			t.Errorf("%v: got %q and %q, want the prefix %q", args, out.String(), errOut.String(), want)
		}
	}
}

func TestCompletionOfSnapshots(t *testing.T) {
	n := newNode(t)
	n.Answers["GET /v1/status"] = []any{commandtest.Protection(core.Protected, 1, nil)}
	n.Answers["GET /v1/protections/web1/snapshots"] = []any{
		apiv1.GuestSnapshots{Snapshots: []apiv1.GuestSnapshot{{Name: "s1"}, {Name: "s2"}}},
	}
	for line, want := range map[string]string{
		"revert": "web1\n:4\n", "revert web1": "s1\ns2\n:4\n", "revert web1 s1": ":4\n", "delete web1": "s1\ns2\n:4\n",
		"delete web2": ":1\n", "create": "web1\n:4\n", "create web1": ":4\n", "list": "web1\n:4\n",
	} {
		var out, errOut bytes.Buffer
		run(t.Context(), append(strings.Fields("__complete --url "+n.URL+" snapshot "+line), ""), &out, &errOut)
		if out.String() != want {
			t.Errorf("%s: got %q and %q, want %q", line, &out, &errOut, want)
		}
	}
}
