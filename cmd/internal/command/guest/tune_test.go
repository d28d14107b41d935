package guest

import (
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/commandtest"
)

// TestTune checks that the expected gain is shown, and that nothing changes without confirmation.
func TestTune(t *testing.T) {
	n := newNode(t)
	could := apiv1.Tuning{Domain: "web1", Node: "h1", Running: true, Changes: []apiv1.Change{
		{What: "serial controller: 3 ports instead of 31", Was: `<controller type="virtio-serial"></controller>`, Is: `<controller type="virtio-serial" ports="3"></controller>`},
		{What: "no memory balloon"}, {What: "no random number device", Was: `<rng model="virtio"><backend>/dev/urandom</backend></rng>`}}}
	could.Expect(10.6, 50)
	n.Answers["GET /v1/guests/web1/tuning"] = []any{could}
	n.Want(t, 0, `web1 pauses for 10.6 ms at each checkpoint. These changes would reduce that to about 5 ms:
  serial controller: 3 ports instead of 31
  no memory balloon, no random number device
Without the balloon, virsh setmem cannot resize the running guest.
Without the random number device, the guest uses its CPU's, and an old system may boot more slowly.
To apply them, run: hamgr tune web1 --yes
`, "", "tune", "web1")
	n.Want(t, 0, `  - <controller type="virtio-serial"/>
  + <controller type="virtio-serial" ports="3"/>
  - <rng model="virtio"><backend>/dev/urandom</backend></rng>
`, "", "tune", "web1", "--diff")
	n.Want(t, 0, `"expected_ms": 5.3`, "", "tune", "web1", "-o", "json")
	n.Answers["GET /v1/status"] = []any{commandtest.Protection(core.Protected, 1, nil)}
	n.Want(t, 0, "\nhamgr tune web1 would shorten its pauses from 10.6 to about 5 ms\n", "", "status", "web1")

	done := could
	done.Done = true
	n.Answers["POST /v1/guests/web1/tuning"] = []any{done}
	n.Want(t, 0, "Updated the definition of web1. These changes make its pauses about 50% shorter:\n", "", "tune", "web1", "--yes")
	if got := n.Asked[len(n.Asked)-1]; got != `POST /v1/guests/web1/tuning {}` {
		t.Errorf("got the request %s, want a tuning without options", got)
	}
	done.Left = []string{"video: VGA instead of virtio"}
	n.Answers["POST /v1/guests/web1/tuning"] = []any{done}
	n.Want(t, 0, "Not reverted, because it was edited later: video: VGA instead of virtio\n", "", "tune", "web1", "--undo")
	if got := n.Asked[len(n.Asked)-1]; got != `POST /v1/guests/web1/tuning {"undo":true}` {
		t.Errorf("got the request %s, want an undo", got)
	}
	n.Want(t, 1, "", "--undo and --yes cannot be used together", "tune", "web1", "--undo", "--yes")
}

func TestTuneWithCPUMakesBothChanges(t *testing.T) {
	const route = "POST /v1/guests/web1/tuning"
	n := newNode(t)
	n.Answers[route] = []any{
		apiv1.Tuning{Domain: "web1", Done: true, SharedCPU: "EPYC", Changes: []apiv1.Change{{What: "CPU: EPYC"}}},
		apiv1.Tuning{Domain: "web1", Done: true, Changes: []apiv1.Change{{What: "no memory balloon"}}},
	}
	n.Want(t, 0, "  CPU: EPYC\n  no memory balloon\n", "", "tune", "web1", "--yes", "--cpu")
	if n.Count(route+` {"cpu":true}`) != 1 || n.Count(route+" {}") != 1 {
		t.Errorf("got the requests %q, want one for the CPU and one for the rest", n.Asked)
	}
}

func TestTuneLegacyVirtio(t *testing.T) {
	const route, flag = " /v1/guests/web1/tuning", "--legacy-virtio"
	n := newNode(t)
	preview := apiv1.Tuning{Domain: "web1", Waits: true, Saves: 5}
	for _, other := range []string{"--undo", "--cpu"} {
		n.Want(t, 1, "", "cannot be used together", "tune", "web1", flag, other)
	}

	preview.LegacyVirtio = &apiv1.LegacyVirtio{
		Offer: []apiv1.Change{{What: "virtio 0.9", Code: apiv1.ChangeLegacyVirtio}},
		Kept:  []apiv1.LeftOut{{What: "disk vdb", Why: "it is full"}, {What: "disk vdc", Why: "it is full"}},
	}
	preview.Advice = "none"
	n.Answers["GET"+route] = []any{preview}
	n.Want(t, 0, "CONFIG_VIRTIO_PCI_LEGACY, run: hamgr tune web1 --legacy-virtio --yes\nTip:", "", "tune", "web1")
	n.Want(t, 0, `These changes would make the pauses of web1 shorter:
  virtio 0.9
`+tuningCosts[apiv1.ChangeLegacyVirtio]+`
To apply them, run: hamgr tune web1 --legacy-virtio --yes
Virtio 1.0 is kept, because it is full: disk vdb, disk vdc
`, "", "tune", "web1", flag)

	preview.LegacyVirtio.Windows = true
	n.Want(t, 0, "take effect.\nTip:", "", "tune", "web1")

	n.Answers["POST"+route] = []any{apiv1.Tuning{Domain: "web1", Done: true, Changes: preview.LegacyVirtio.Offer}}
	n.Want(t, 0, "Updated the definition", "", "tune", "web1", flag, "--yes")
	if got := n.Asked[len(n.Asked)-1]; got != "POST"+route+` {"legacy_virtio":true}` {
		t.Errorf("got the request %s, want one for legacy virtio", got)
	}

	preview.LegacyVirtio.Offer = nil
	n.Want(t, 0, "for the changes to take effect.\nTip:", "", "tune", "web1", flag)
}

func TestTuneExplainsTheClock(t *testing.T) {
	n := newNode(t)
	clock := []apiv1.Change{{What: "clock", Code: apiv1.ChangeClock}}
	for want, tuning := range map[string]apiv1.Tuning{
		"suggested for web1:\n  clock\nWith the invariant TSC":       {Changes: clock},
		"watchdogs can expire":                                       {Changes: clock},
		"Updated the definition of web1:\n":                          {Changes: clock, Done: true},
		"Timers still stop during checkpoints, because h2 has none.": {SlowTimers: "h2 has none"},
	} {
		tuning.Domain = "web1"
		n.Answers["GET /v1/guests/web1/tuning"] = []any{tuning}
		n.Want(t, 0, want, "", "tune", "web1")
	}
}

func TestProtectMentionsTuningOnlyIfItHelps(t *testing.T) {
	const hint = "hamgr tune web1 would shorten its pauses by about 60%\n"
	untuned := apiv1.Tuning{Domain: "web1"}
	untuned.Expect(0, 60)
	for name, c := range map[string]struct {
		phase  core.Phase
		mode   core.Mode
		tuning apiv1.Tuning
		wait   string
		want   int
	}{
		"running":      {core.Protected, core.Buffer, untuned, "true", 1},
		"off":          {core.Off, core.Buffer, untuned, "true", 1},
		"tuned":        {core.Protected, core.Buffer, apiv1.Tuning{}, "true", 0},
		"restart mode": {core.Protected, core.ModeRestart, untuned, "true", 0},
		"no wait":      {core.Protected, core.Buffer, untuned, "false", 0},
	} {
		t.Run(name, func(t *testing.T) {
			n := newNode(t)
			s := commandtest.Protection(c.phase, 1, func(p *apiv1.ProtectionStatus) { p.Mode = c.mode })
			n.Answers["GET /v1/status"] = []any{s}
			n.Answers["POST /v1/protections"] = []any{apiv1.Protected{Protection: s.Protections[0].Protection}}
			n.Answers["GET /v1/guests/web1/tuning"] = []any{c.tuning}
			code, out, errOut := n.Hamgr(t, "protect", "web1", "--wait="+c.wait)
			if code != 0 || strings.Count(out, hint) != c.want || strings.Count(out, "\n") < 1+c.want {
				t.Errorf("got exit code %d and %q, want the hint %d times", code, out+errOut, c.want)
			}
		})
	}
}

func TestTuneNamesEachCostOnce(t *testing.T) {
	n := newNode(t)
	n.Answers["GET /v1/guests/web1/tuning"] = []any{apiv1.Tuning{Domain: "web1", Changes: []apiv1.Change{
		{What: "disk vda", Code: apiv1.ChangeIOThreads}, {What: "disk vdb", Code: apiv1.ChangeIOThreads},
	}}}
	n.Want(t, 0, "disk vdb\n"+tuningCosts[apiv1.ChangeIOThreads]+"\nTo apply them", "", "tune", "web1")
}

func TestTuneAfterAnUnchangedCPU(t *testing.T) {
	const route = "POST /v1/guests/web1/tuning"
	n := newNode(t)
	n.Answers[route] = []any{apiv1.Tuning{Domain: "web1"}}
	n.Want(t, 0, `"done": false`, "", "tune", "web1", "--yes", "--cpu", "-o", "json")

	n = newNode(t)
	failure := apiv1.Failure(apiv1.CodeRefused, "", "libvirt is down")
	n.Answers[route] = []any{apiv1.Tuning{Domain: "web1", Done: true, SharedCPU: "EPYC"}, failure}
	n.Want(t, 1, "", "libvirt is down", "tune", "web1", "--yes", "--cpu")

	n = newNode(t)
	n.Answers[route] = []any{failure}
	if n.Want(t, 1, "", "libvirt is down", "tune", "web1", "--yes", "--cpu"); n.Count("POST") != 1 {
		t.Errorf("got the requests %q, want none after the failure", n.Asked)
	}
}

func TestTuneNeedsOneCall(t *testing.T) {
	const route = " /v1/guests/web1/tuning"
	n := newNode(t)
	preview := apiv1.Tuning{Domain: "web1", SharedCPU: "EPYC"}
	n.Answers["GET"+route] = []any{&preview}
	n.Want(t, 0, "which all hosts support, run: hamgr tune web1 --cpu\n", "", "tune", "web1")

	preview.LegacyVirtio = &apiv1.LegacyVirtio{Offer: []apiv1.Change{{What: "virtio 0.9"}}}
	n.Want(t, 0, "LEGACY, run: hamgr tune web1 --legacy-virtio --yes --cpu\n", "", "tune", "web1")

	preview.Changes = []apiv1.Change{{What: "no memory balloon"}}
	n.Want(t, 0, "To apply them, run: hamgr tune web1 --yes --cpu\n", "", "tune", "web1")
	n.Want(t, 0, "which all hosts support, run: hamgr tune web1 --yes --cpu\n", "", "tune", "web1")

	cpu := apiv1.Tuning{Domain: "web1", Done: true, SharedCPU: "EPYC", Changes: []apiv1.Change{{What: "CPU: EPYC"}}}
	n.Answers["POST"+route] = []any{cpu, apiv1.Tuning{Domain: "web1", Done: true, Saves: 60, Changes: preview.Changes}, cpu}
	n.Want(t, 0, "about 60% shorter:\n  CPU: EPYC\n", "", "tune", "web1", "--legacy-virtio", "--yes", "--cpu")
	if n.Count("POST"+route+` {"legacy_virtio":true}`) != 1 {
		t.Errorf("got the requests %q, want the second one for legacy virtio", n.Asked)
	}
	n.Want(t, 0, "Updated the definition of web1:\n", "", "tune", "web1", "--cpu")
}

func TestTuneOffersNoCPUThatItHasSet(t *testing.T) {
	if got := tuneCommand(apiv1.Tuning{Domain: "web1", SharedCPU: "EPYC", Done: true}, true); got != "hamgr tune web1 --legacy-virtio --yes" {
		t.Errorf("got %q, want no --cpu", got)
	}
}

func TestTunePromisesShorterPausesWithoutAnEstimate(t *testing.T) {
	n := newNode(t)
	n.Answers["POST /v1/guests/web1/tuning"] = []any{apiv1.Tuning{Domain: "web1", Done: true, Changes: []apiv1.Change{{What: "no balloon"}}}}
	n.Want(t, 0, "These changes make its pauses shorter:\n", "", "tune", "web1", "--yes")
}

func TestTuningHintOffersASharedCPU(t *testing.T) {
	n := newNode(t)
	n.Answers["GET /v1/status"] = []any{commandtest.Protection(core.Protected, 1, nil)}
	n.Answers["GET /v1/guests/web1/tuning"] = []any{apiv1.Tuning{Domain: "web1", SharedCPU: "EPYC"}}
	n.Want(t, 0, "To use EPYC, which all hosts support, run: hamgr tune web1 --cpu\n", "", "status", "web1")
}
