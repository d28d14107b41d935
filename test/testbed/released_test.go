package testbed

import (
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
)

// TestReleasedWithoutCluster: the guest's backup and the other manager are gone, so that nobody decides. The guest's clients wait until somebody
// says that it runs nowhere else. From then on it needs no hamgr, and starts with its host again. When the others are back, it is protected
// as before.
func TestReleasedWithoutCluster(t *testing.T) {
	b, c := protectedGuest(t)
	p := protectedNow(t, b)
	at, pid := p.Primary, qemu(t, b, p.Primary)
	verdict(t, c) // from now on its answers wait for longer than it does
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
		t.Errorf("nobody knows where it runs, and it is released: %s, %v", text, err)
	}
	if now := saidOn(t, b, at, "pgrep -f '"+agent+"'"); now != process {
		t.Error("a refusal has restarted hamgr")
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
		t.Errorf("g1 was process %s on %s, and is %q", pid, at, now)
	}
	awaitOn(t, b, at, "virsh dominfo g1 | grep 'Autostart.*disable'")
	verdict(t, c)
}

// TestReleasedByCluster: while a manager leads, release needs no assurance, and takes everything back at once.
func TestReleasedByCluster(t *testing.T) {
	b, c := protectedGuest(t)
	p := protectedNow(t, b)
	onHost(t, b, p.Primary, "virsh -q autostart g1")
	await(t, b, "that its autostart is known", func(_ apiv1.Status, g *apiv1.ProtectionStatus) bool { return g != nil && g.Autostart })
	if text, err := b.Hamgr(t.Context(), p.Backup, "release", "g1"); err == nil || !strings.Contains(text, "g1 runs on "+p.Primary) {
		t.Errorf("%s has its replica: %s, %v", p.Backup, text, err)
	}
	order(t, b, p.Primary, "release", "g1")
	onHost(t, b, p.Primary, "virsh dominfo g1 | grep 'Autostart.*enable' && virsh -q autostart --disable g1")
	waitAnswers(t, c, 20)
	verdict(t, c)
}
