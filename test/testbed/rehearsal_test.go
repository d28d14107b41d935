package testbed

import (
	"strings"
	"testing"
)

// leftOfRehearsal lists what a rehearsal has on a host while it runs.
const leftOfRehearsal = `virsh list --all --name | grep rehearsal; ls -d ` + DataDir + `/disks/rehearsal /dev/shm/hamgr/rehearsal /tmp/hamgr-* 2>/dev/null; true`

// TestRehearsal: a copy of the guest continues from its replica and answers, while a client of the guest notices nothing.
func TestRehearsal(t *testing.T) {
	b, c := protectedGuest(t)
	p := protectedNow(t, b)
	giveProbe(t, b, "g1")
	if text := order(t, b, "h1", "rehearse", "g1", "--timeout", "5m"); !strings.Contains(text, "g1 resumed from its replica") || !strings.Contains(text, "passed its probe after") {
		t.Error(text)
	}
	nothingLeft(t, b, p.Backup, leftOfRehearsal) // A trial load may be running.
	if now := protectedNow(t, b); now.Generation != p.Generation || now.Rehearsed.IsZero() {
		t.Errorf("generation %d, and then %+v", p.Generation, now.Protection)
	}
	waitAnswers(t, c, 20)
	verdict(t, c)
}

func giveProbe(t *testing.T, b *Bed, guest string) {
	t.Helper()
	tell(t, b, "h1", "protect", guest, "--probe", "tcp://"+guestAddr+":7000", "--probe-timeout", "10s", "--probe-failures", "100")
}
