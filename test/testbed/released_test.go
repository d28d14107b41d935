package testbed

import (
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
)

// TestReleasedWithoutCluster stops the guest's backup host and the other manager, so that there is no quorum. The
// guest's clients wait until an operator confirms that it runs nowhere else. It then runs without hamgr, and starts
// with its host again. When the other hosts return, it is protected as before.
func TestReleasedWithoutCluster(t *testing.T) {
	b, c := protectedGuest(t)
	p := protectedNow(t, b)
	at, pid := p.Primary, qemu(t, b, p.Primary)
	verdict(t, c) // From now on, responses are held for longer than the client waits.
	onHost(t, b, at, "virsh -q autostart g1")
	awaitOn(t, b, at, "grep -q autostart "+DataDir+"/guests.json")
	var others []string
	for _, h := range b.hosts {
		if h != at {
			others = append(others, h)
			powerOff(t, b, h)
		}
	}
	awaitOn(t, b, at, "hamgr status 2>&1 | grep 'hamgr release g1'")
	process := saidOn(t, b, at, "pgrep -f '"+agent+"'")
	if text, err := b.Hamgr(t.Context(), at, "release", "g1"); err == nil || !strings.Contains(text, "hamgr release --yes g1") || !strings.Contains(text, "may be running on another host") {
		t.Errorf("got %q and error %v, want a refusal because the guest may run elsewhere", text, err)
	}
	if now := saidOn(t, b, at, "pgrep -f '"+agent+"'"); now != process {
		t.Errorf("after a refused release: got the daemon's process %q, want %q", now, process)
	}
	order(t, b, at, "release", "--yes", "g1")
	c = startClient(t, b)
	waitAnswers(t, c, 20)
	onHost(t, b, at, "virsh dominfo g1 | grep 'Autostart.*enable' && test -z \"$("+strings.TrimSuffix(leftovers, "\ntrue")+")\"")
	for _, h := range others {
		must(t, b.Host(h).Start())
	}
	b.repair(t)
	protectedNow(t, b)
	waitAnswers(t, c, 20)
	if now := qemu(t, b, at); now != pid {
		t.Errorf("got g1 as process %q on %s, want %q", now, at, pid)
	}
	awaitOn(t, b, at, "virsh dominfo g1 | grep 'Autostart.*disable'")
	verdict(t, c)
}

// TestReleasedByCluster checks that hamgr release needs no confirmation while there is a leader, and takes effect
// immediately.
func TestReleasedByCluster(t *testing.T) {
	b, c := protectedGuest(t)
	p := protectedNow(t, b)
	onHost(t, b, p.Primary, "virsh -q autostart g1")
	await(t, b, "that its autostart is known", func(_ apiv1.Status, g *apiv1.ProtectionStatus) bool { return g != nil && g.Autostart })
	if text, err := b.Hamgr(t.Context(), p.Backup, "release", "g1"); err == nil || !strings.Contains(text, "g1 runs on "+p.Primary) {
		t.Errorf("release on the backup host %s: got %q and error %v, want a refusal that names the primary",
			p.Backup, text, err)
	}
	order(t, b, p.Primary, "release", "g1")
	onHost(t, b, p.Primary, "virsh dominfo g1 | grep 'Autostart.*enable' && virsh -q autostart --disable g1")
	waitAnswers(t, c, 20)
	verdict(t, c)
}
