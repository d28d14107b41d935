//go:build soak

package testbed

import (
	"fmt"
	"testing"

	"github.com/hamgr/hamgr/test/lab"
)

// TestHostWithKVMLosesPower runs the scenario of make demo HOSTS=kvm. It covers the parts of a real host that emulated
// guests do not use.
func TestHostWithKVMLosesPower(t *testing.T) {
	r := losesPower(t, own(t, Options{Hosts: 3, Kind: lab.KVM}, 3))
	if r.Accel != "kvm" || !r.VHost || r.Backend != "plug" || r.AppArmor != "enforce" {
		t.Errorf("got %s, vhost %v, output buffer %s and AppArmor %q, want kvm, true, plug and \"enforce\"",
			r.Accel, r.VHost, r.Backend, r.AppArmor)
	}
}

// TestCPUsAndQueues moves guests with several CPUs, and a network card with a queue for each.
func TestCPUsAndQueues(t *testing.T) {
	b := use(t)
	for _, cpus := range []uint{2, 4} {
		t.Run(fmt.Sprint(cpus), func(t *testing.T) {
			defer showConsoles(t, b)
			b.endGuest(t)
			g := b.g1(192)
			g.CPUs, g.Queues = cpus, cpus
			must(t, b.Start(t.Context(), "h1", g))
			c := protect(t, b)
			p := protectedNow(t, b)
			tell(t, b, p.Backup, "failover", "g1", "--yes")
			p = protectedAfter(t, b, p.Generation)
			waitAnswers(t, c, 20)
			kill(t, b, p.Primary, qemuG1)
			protectedAfter(t, b, p.Generation)
			waitAnswers(t, c, 20)
			verdict(t, c)
			b.restore(t)
		})
	}
	b.endGuest(t)
}
