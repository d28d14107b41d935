package testbed

import (
	"strings"
	"testing"
)

// leftOfRehearsal lists the resources that a running rehearsal uses on a host.
const leftOfRehearsal = `virsh list --all --name | grep rehearsal; ls -d ` + DataDir + `/disks/rehearsal /dev/shm/hamgr/rehearsal /tmp/hamgr-* 2>/dev/null; true`

// TestRehearsal checks that a copy of the guest resumes from its replica and responds, without disturbing the guest's
// client.
func TestRehearsal(t *testing.T) {
	b, c := protectedGuest(t)
	p := protectedNow(t, b)
	giveProbe(t, b, "g1")
	if text := order(t, b, "h1", "rehearse", "g1", "--timeout", "5m"); !strings.Contains(text, "g1 resumed from its replica") || !strings.Contains(text, "passed its probe after") {
		t.Errorf("got %q, want a copy that resumed from the replica and passed its probe", text)
	}
	nothingLeft(t, b, p.Backup, leftOfRehearsal) // A trial load may be running.
	if now := protectedNow(t, b); now.Generation != p.Generation || now.Rehearsed.IsZero() {
		t.Errorf("got %+v, want generation %d and the time of the rehearsal", now.Protection, p.Generation)
	}
	waitAnswers(t, c, 20)
	verdict(t, c)
}

func giveProbe(t *testing.T, b *Bed, guest string) {
	t.Helper()
	tell(t, b, "h1", "protect", guest, "--probe", "tcp://"+guestAddr+":7000", "--probe-timeout", "10s", "--probe-failures", "100")
}
