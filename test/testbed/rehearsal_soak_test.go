//go:build soak

package testbed

import (
	"strings"
	"testing"
)

// TestRehearsalsTouchNothing rehearses a guest with disks in both modes. The replica must still have all of the guest's
// writes afterwards.
func TestRehearsalsTouchNothing(t *testing.T) {
	for mode, did := range map[string]string{"buffer": "resumed", "restart": "booted"} {
		t.Run(mode, func(t *testing.T) {
			b := use(t)
			r := startForRestart(t, b, false)
			tell(t, b, "h1", "protect", "g1", "--mode", mode)
			giveProbe(t, b, "g1")
			if _, err := b.Disk(t.Context(), "/disk?writes_per_s=50"); err != nil {
				t.Fatal(err)
			}
			r.tell(t)
			text := order(t, b, "h2", "rehearse", "--all")
			if t.Log(text); !strings.Contains(text, "g1 "+did) || !strings.Contains(text, "passed its probe after") {
				t.Errorf("got %q, want %q and a passed probe", text, did)
			}
			r.tell(t)
			p := protectedNow(t, b)
			powerOff(t, b, p.Primary)
			runsOn(t, b, p.Backup)
			must(t, b.WaitPing(t.Context(), guestAddr))
			r.check(t)
			b.repair(t)
			b.endDisks(t)
		})
	}
}

// TestRehearsalFails uses a probe that another machine answers, so only an isolated copy fails it. The alarm lasts
// until a rehearsal passes. A failover or a stop of hamgr cancels a rehearsal.
func TestRehearsalFails(t *testing.T) {
	b, c := protectedGuest(t)
	p := protectedNow(t, b)
	tell(t, b, "h1", "protect", "g1", "--probe", "tcp://10.77.0.100:12345")
	if text, err := b.Hamgr(t.Context(), "h1", "rehearse", "g1", "--timeout", "2s"); exitStatus(err) != 1 || !strings.Contains(text, "did not answer") {
		t.Errorf("got %q and error %v, want exit status 1 for a failed probe", text, err)
	}
	awaitAlarm(t, b, "hamgr.protection.rehearsal")
	tell(t, b, "h1", "protect", "g1", "--probe", "")
	order(t, b, "h1", "rehearse", "g1")
	awaitOn(t, b, "h1", "! hamgr alarm list | grep rehearsal")

	tell(t, b, "h1", "protect", "g1", "--probe", "tcp://10.77.0.100:12345")
	for _, end := range []func(){func() { order(t, b, "h1", "move", "g1") }, func() { kill(t, b, p.Backup, agent) }} {
		p = protectedNow(t, b)
		onHost(t, b, p.Backup, "setsid hamgr rehearse g1 --timeout 10m >/dev/null 2>&1 &")
		awaitOn(t, b, p.Backup, "virsh list --state-running --name | grep -q rehearsal")
		end()
		awaitOn(t, b, p.Backup, `test -z "$(virsh list --all --name | grep rehearsal; ls -d `+DataDir+`/disks/rehearsal 2>/dev/null)"`)
		if now := protectedAfter(t, b, p.Generation); now.RehearsalFailed != "" {
			t.Errorf("got the failure %q for a cancelled rehearsal, want none", now.RehearsalFailed)
		}
	}
	waitAnswers(t, c, 20)
	verdict(t, c)
}
