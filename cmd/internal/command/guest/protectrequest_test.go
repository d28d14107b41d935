package guest

import (
	"strings"
	"testing"

	"github.com/hamgr/hamgr/cmd/internal/command"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/commandtest"
)

func TestProtectPrintsOnlyDifferencesThatNeedADecision(t *testing.T) {
	const (
		pointer = "Run hamgr check web1 to see how protection changes the guest's behaviour.\n"
		warning = "warning: web1: it loses time; install the agent\n"
	)
	clock := apiv1.Difference{Effect: "it loses time", Advice: "install the agent", Warning: true}
	pool := apiv1.Difference{Effect: "it leaves its pool", Warning: true}
	note := apiv1.Difference{Effect: "it is slower"}

	for name, c := range map[string]struct {
		differences []apiv1.Difference
		want        string
	}{
		"none":     {nil, ""},
		"notes":    {[]apiv1.Difference{note, note}, pointer},
		"warnings": {[]apiv1.Difference{clock, pool}, warning + "warning: web1: it leaves its pool\n"},
		"both":     {[]apiv1.Difference{clock, note}, pointer + warning},
	} {
		t.Run(name, func(t *testing.T) {
			n := newNode(t)
			n.Answers["POST /v1/protections"] = []any{apiv1.Protected{
				Protection: commandtest.Protection(core.Syncing, 1, nil).Protections[0].Protection, Differences: c.differences,
			}}

			code, _, got := n.Hamgr(t, "protect", "web1", "--wait=false")
			if code != 0 || got != c.want {
				t.Errorf("got the exit code %d and %q, want 0 and %q", code, got, c.want)
			}
		})
	}
}

func TestProtectWarnsOnceAboutCapacity(t *testing.T) {
	n := newNode(t)
	n.Answers["POST /v1/protections"] = []any{
		apiv1.Failure(apiv1.CodeNoRoom, "add a host", "h2 is full"),
		apiv1.Protected{
			Protection: commandtest.Protection(core.Syncing, 1, nil).Protections[0].Protection, Warning: "h2 is full; it is slow",
		},
	}
	const want = "warning: web1 will use up the cluster's N+1 capacity; add a host\nwarning: h2 is full; it is slow\n"
	n.Want(t, 0, "web1 is syncing", want, "protect", "web1", "--wait=false")
}

func TestProtectDoesNotRepeatARefusedRequest(t *testing.T) {
	for _, code := range []string{apiv1.CodeOlderDisks, "wrong-phase"} {
		n := newNode(t)
		n.Answers["POST /v1/protections"] = []any{apiv1.Failure(code, "", "it is refused")}
		n.Want(t, 4, "", "it is refused", "protect", "web1")
		if n.Count("POST") != 1 {
			t.Errorf("%s: got the requests %q, want one", code, n.Asked)
		}
	}
}

func TestProtectWaitsOnlyIfASyncIsExpected(t *testing.T) {
	for _, c := range []struct {
		phase  core.Phase
		wasOff bool
		want   string
	}{
		{core.Solo, false, "web1 is protected"},
		{core.Syncing, true, "web1 is protected"},
		{core.Solo, true, "web1 is solo"},
		{core.Off, false, command.DescribeReplica(commandtest.Protection(core.Off, 1, nil).Protections[0].Protection)},
	} {
		n := newNode(t)
		p := commandtest.Protection(c.phase, 1, nil).Protections[0].Protection
		p.WasOff = c.wasOff
		n.Answers["POST /v1/protections"] = []any{p}
		n.Answers["GET /v1/status"] = []any{commandtest.Protection(core.Protected, 2, nil)}
		n.Want(t, 0, c.want, "", "protect", "web1")
	}
}

func TestProtectResetsAnOptionOfAGuestThatWasOff(t *testing.T) {
	for wasOff, want := range map[bool]int{true: 1, false: 0} {
		n := newNode(t)
		p := commandtest.Protection(core.Protected, 1, nil).Protections[0].Protection
		p.WasOff, p.AntiAffinity = wasOff, "web"
		n.Answers["POST /v1/protections"], n.Answers["PATCH /v1/protections/web1"] = []any{p}, []any{p}
		n.Answers["GET /v1/status"] = []any{commandtest.Protection(core.Protected, 1, nil)}
		n.Want(t, 0, "web1", "", "protect", "web1", "--anti-affinity=")
		if got := n.Count("PATCH"); got != want {
			t.Errorf("was off %t: got %d changes, want %d", wasOff, got, want)
		}
	}
}

func TestHintsAfterProtect(t *testing.T) {
	for name, c := range map[string]struct {
		change           func(*apiv1.ProtectionStatus)
		explain, network bool
	}{
		"a first guest":   {nil, true, false},
		"a later guest":   {func(p *apiv1.ProtectionStatus) { p.Generation = 2 }, false, false},
		"still syncing":   {func(p *apiv1.ProtectionStatus) { p.Phase = core.Syncing }, false, false},
		"a function":      {func(p *apiv1.ProtectionStatus) { p.Function = true }, false, false},
		"a local network": {func(p *apiv1.ProtectionStatus) { p.OwnNetworks = "default" }, true, true},
		"an accepted local network": {func(p *apiv1.ProtectionStatus) {
			p.OwnNetworks, p.Accept = "default", []string{core.RiskLocalNetwork}
		}, true, false},
	} {
		n := newNode(t)
		n.Answers["POST /v1/protections"] = []any{commandtest.Protection(core.Protected, 1, c.change).Protections[0].Protection}
		_, out, _ := n.Hamgr(t, "protect", "web1", "--wait=false")
		if strings.Contains(out, "hamgr explain") != c.explain || strings.Contains(out, "libvirt network") != c.network {
			t.Errorf("%s: got %q, want the hint on explain: %t, on the network: %t", name, out, c.explain, c.network)
		}
	}
}
