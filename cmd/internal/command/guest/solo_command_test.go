package guest

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hamgr/hamgr/cmd/internal/command"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/check"
	"github.com/hamgr/hamgr/test/commandtest"
)

func TestSoloLastsAsLongAsItsCommand(t *testing.T) {
	const change = "PATCH /v1/protections/web1"
	for name, alone := range map[string]time.Time{
		"protected":                   {},
		"an earlier period has ended": time.Now().Add(-time.Hour),
	} {
		n, done := newNode(t), filepath.Join(t.TempDir(), "done")
		status := commandtest.Protection(core.Protected, 1, func(p *apiv1.ProtectionStatus) { p.Alone = alone })
		solo := commandtest.Protection(core.Solo, 2, func(p *apiv1.ProtectionStatus) { p.Stats = &apiv1.Stats{} })
		n.Answers["GET /v1/status"] = []any{status}
		n.Answers[change] = []any{status.Protections[0].Protection}
		n.Answers["GET /v1/protections/web1"] = []any{apiv1.Guest{ProtectionStatus: solo.Protections[0], AsOf: "1"}}
		n.Answers["GET /v1/health"] = []any{apiv1.Health{OK: true, Settled: true}}
		exited := make(chan struct{})
		go func() {
			defer close(exited)
			script := `until test -e "$0"; do sleep 0.05; done; echo "$HAMGR_HOST"`
			n.Want(t, 0, "h1\n", "", "solo", "web1", "--url", n.URL, "--for", "1s", "--", "sh", "-c", script, done)
		}()
		check.Until(t, name+": the period is renewed", func() bool { return n.Count(change+` {"solo_s":1}`) >= 2 })
		check.Must(t, os.WriteFile(done, nil, 0o600))
		check.Receive(t, exited, "the command exits")
		if got := n.Count(change + ` {"solo_s":0}`); got != 1 {
			t.Errorf("%s: got %d requests to end the period, want 1", name, got)
		}
	}
}

func TestSoloDescribesOnlyAReplicaThatItHasWaitedFor(t *testing.T) {
	protected := commandtest.Protection(core.Protected, 1, nil)
	p := protected.Protections[0].Protection
	for _, c := range []struct {
		leavesEarly bool
		answer      any
		want        string
		waits       int
	}{
		{false, p, command.DescribeReplica(p), 1},
		{false, apiv1.Failure(apiv1.CodeFailed, "", "no leader"), "hamgr: web1 is not protected again yet: no leader\n  see hamgr explain web1\n", 0},
		{true, p, "", 0},
	} {
		n := newNode(t)
		n.Answers["GET /v1/status"], n.Answers["PATCH /v1/protections/web1"] = []any{protected}, []any{c.answer}
		n.Answers["GET /v1/health"] = []any{apiv1.Health{OK: true, Settled: true}}
		var shown strings.Builder
		j := soloJob{app: appAt(n), guest: "web1", timeout: check.Patience, leavesEarly: c.leavesEarly, renewedAt: time.Now()}
		j.ErrOut = &shown
		if j.finish(t.Context()); shown.String() != c.want || n.Count("GET /v1/health") != c.waits {
			t.Errorf("got %q and the requests %q, want %q after %d waits", &shown, n.Asked, c.want, c.waits)
		}
	}
}

func TestSoloRefusesOutdatedDisks(t *testing.T) {
	image := filepath.Join(t.TempDir(), "web1.qcow2")
	check.Must(t, os.WriteFile(image, nil, 0o600))
	p := core.Protection{Order: core.Order{Domain: "web1", Disks: true}, Owner: core.Owner{Primary: "h2"}}
	p.Origins = map[string]core.Origin{"vda": {Path: image}}
	var warnings strings.Builder
	j := soloJob{app: &app{&command.App{ErrOut: &warnings}}}
	if err := j.checkDisks(t.Context(), "h1", p); err == nil || !strings.Contains(err.Error(), image) {
		t.Errorf("on the previous host: got %v, want a refusal that names %s", err, image)
	}
	check.Must(t, j.checkDisks(t.Context(), "h2", p))
	p.Shared = "vda (NFS)"
	if err := j.checkDisks(t.Context(), "h2", p); err != nil || !strings.Contains(warnings.String(), "overlays on h2") {
		t.Errorf("shared storage: got %v and %q, want a warning about the overlays", err, &warnings)
	}
	p.OlderDisks = "its definition names an older image"
	if err := j.checkDisks(t.Context(), "h2", p); err == nil {
		t.Error("outdated definition: got no error")
	}
}
