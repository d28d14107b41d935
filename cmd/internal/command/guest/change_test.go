package guest

import (
	"slices"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/commandtest"
)

func TestModeCommand(t *testing.T) {
	n := newNode(t)
	wanted := commandtest.Protection(core.Protected, 1, func(p *apiv1.ProtectionStatus) { p.Mode, p.WantedMode = core.Buffer, core.Checkpoint })
	n.Answers["PATCH /v1/protections/web1"] = []any{wanted.Protections[0].Protection}
	n.Answers["GET /v1/status"] = []any{wanted, commandtest.Protection(core.Protected, 1, func(p *apiv1.ProtectionStatus) { p.Mode = core.Checkpoint })}
	n.Want(t, 0, "web1 is now in checkpoint mode\n", "", "mode", "web1", "checkpoint")
	n.Answers["GET /v1/status"] = []any{wanted, commandtest.Protection(core.Protected, 1, func(p *apiv1.ProtectionStatus) { p.Mode = core.Buffer })}
	n.Want(t, 1, "", "web1 remains in buffer mode", "mode", "web1", "checkpoint")
}

// TestProtectChanges checks that protecting a protected guest changes only the options that were given.
func TestProtectChanges(t *testing.T) {
	n := newNode(t)
	n.Answers["POST /v1/protections"] = []any{apiv1.Failure("already-protected", "do that", "web1 is already protected")}
	wanted := commandtest.Protection(core.Protected, 1, func(p *apiv1.ProtectionStatus) { p.WantedMode = core.Checkpoint })
	n.Answers["PATCH /v1/protections/web1"] = []any{wanted.Protections[0].Protection}
	n.Answers["GET /v1/status"] = []any{wanted, commandtest.Protection(core.Protected, 1, func(p *apiv1.ProtectionStatus) { p.Mode = core.Checkpoint })}
	for _, c := range []struct{ args, body string }{
		{"--anti-affinity=web --probe=tcp://web1:80", `{"probe":{"url":"tcp://web1:80","interval_ms":2000,"failures":3},"anti_affinity":"web"}`},
		{"--anti-affinity= --probe=", `{"probe":{"url":""},"anti_affinity":""}`},
		{"--epoch=10ms --max-pause=20 --on-loss=stop", `{"epoch_ms":10,"max_pause_percent":20,"on_loss":"stop"}`},
		{"--mode=checkpoint", `{"mode":"checkpoint"}`},
	} {
		n.Want(t, 0, "web1: options updated\n", "", append([]string{"protect", "web1"}, strings.Fields(c.args)...)...)
		if !slices.Contains(n.Asked, "PATCH /v1/protections/web1 "+c.body) {
			t.Errorf("%s: got the requests %v, want a PATCH with %s", c.args, n.Asked, c.body)
		}
		n.Asked = nil
	}

	n.Want(t, 4, "", "web1 is already protected\n  do that", "protect", "web1")
	n.Want(t, 4, "", "--backup cannot be changed", "protect", "web1", "--backup", "h3", "--epoch", "10ms")
	n.Want(t, 2, "", "invalid --max-pause 0", "protect", "web1", "--max-pause", "0")
	if n.Count("PATCH") > 0 {
		t.Errorf("got the requests %q, want no PATCH", n.Asked)
	}
	n.Answers["PATCH /v1/protections/web2"] = []any{apiv1.Failure(apiv1.CodeNotFound, "", "web2 is not protected")} // but the guest is protected, as web1
	n.Want(t, 4, "", "web1 is already protected\n", "protect", "web2", "--epoch", "10ms")
}
