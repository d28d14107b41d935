//go:build soak

package testbed

import (
	"slices"
	"strings"
	"testing"
)

// TestBalance checks that a guest returns to its original host after a drain, and then moves to its preferred host.
// Finally, it is moved to the host that has no replica. A client keeps its connection throughout.
func TestBalance(t *testing.T) {
	b, c := protectedGuest(t)
	home := protectedNow(t, b).Primary
	order(t, b, "h1", "drain", home)
	if text := order(t, b, "h1", "balance"); !strings.Contains(text, "stays: "+home+" is ") {
		t.Errorf("got %q, want the guest to stay while %s is drained", text, home)
	}
	order(t, b, "h1", "undrain", home)
	protectedNow(t, b)
	t.Log(order(t, b, "h1", "balance"))
	p := protectedNow(t, b)
	if p.Primary != home {
		t.Errorf("got the guest on %s, want its original host %s", p.Primary, home)
	}
	onHost(t, b, "h1", "echo 'guests: {g1: {prefer: "+p.Backup+"}}' | hamgr apply - && hamgr status -o yaml | hamgr apply - | grep 'nothing differs' && hamgr balance")
	if now := protectedNow(t, b); now.Primary != p.Backup {
		t.Errorf("got the guest on %s, want its preferred host %s", now.Primary, p.Backup)
	}
	p = protectedNow(t, b)
	third := slices.DeleteFunc(slices.Clone(b.hosts), func(h string) bool { return h == p.Primary || h == p.Backup })[0]
	wantText(t, "move", order(t, b, "h1", "move", "g1", third), "g1 runs on "+third)
	waitAnswers(t, c, 20)
	verdict(t, c)
}
