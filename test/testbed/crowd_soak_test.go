//go:build soak

package testbed

import (
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/guest/image"
)

// TestManyGuestsOfOneHost: all guests of a host have the same backup, and the host dies. There are more of them
// than libvirtd has workers. All answer again, libvirt answers meanwhile, and all get a new replica.
func TestManyGuestsOfOneHost(t *testing.T) {
	const guests = 32
	b := own(t, Options{Hosts: 3, Config: slowHosts}, 3) // so many guests keep the lab's few cores busy
	ctx := t.Context()
	c, err := b.StartCrowd(ctx, "h1", guests)
	if err != nil {
		t.Fatal(err)
	}
	t.Log("all guests answer")
	if text, err := b.Tell(ctx, "h1", "drain", "h3"); err != nil {
		t.Fatal(text, err)
	}
	if err := c.Protect(ctx, "h1", "--epoch", "1s"); err != nil {
		t.Fatal(err)
	}
	if text, err := b.Tell(ctx, "h1", "undrain", "h3"); err != nil {
		t.Fatal(text, err)
	}
	o, err := c.LoseHost(ctx, "h1", "h2")
	t.Logf("decided after %.0f ms; running after %.0f ms; back after %.0f ms; virsh list took %.0f ms", o.Decided, o.Running, o.Back, o.Lists)
	if err != nil || len(o.Back) != guests {
		t.Fatalf("%d of %d guests answer again: %v", len(o.Back), guests, err)
	}
	if most := slices.Max(o.Lists); most > 10_000 {
		t.Errorf("virsh list took %.0f ms", most)
	}
	err = c.Await(ctx, "h2", "all protected again", func(p apiv1.ProtectionStatus) bool { return p.Phase == core.Protected })
	if err != nil {
		t.Error(err)
	}
}

// A host with ten guests in restart mode loses power. Its backup host boots all of them, and all get a replica again.
// The log shows when libvirt launched each QEMU and had started it, and how long it takes for as many without hamgr.
func TestBareGuestsOfOneHostBootAndGetReplicas(t *testing.T) {
	const guests = 10
	b := own(t, Options{Hosts: 3, Config: slowHosts}, 3)
	ctx := t.Context()
	c, err := b.StartBareCrowd(ctx, "h1", guests)
	must(t, err)
	must(t, c.each(func(g image.Guest) error {
		_, err := b.Host("h1").Exec(ctx, "virsh", "destroy", g.Name)
		return err
	}))
	began := time.Now()
	must(t, c.each(func(g image.Guest) error { return b.boot(ctx, "h1", g) }))
	t.Logf("libvirt alone starts the guests in %d ms", time.Since(began).Milliseconds())
	_, err = b.Tell(ctx, "h1", "drain", "h3") // All replicas go to h2, without being pinned there.
	must(t, err)
	must(t, c.Protect(ctx, "h1", "--mode", "restart"))
	_, err = b.Tell(ctx, "h1", "undrain", "h3")
	must(t, err)

	off, err := b.Host("h1").PowerOff()
	must(t, err)
	must(t, c.Await(ctx, "h2", "all protected again", func(p apiv1.ProtectionStatus) bool {
		return p.Phase == core.Protected && p.Primary == "h2" && p.Backup == "h3"
	}))
	events, err := c.Events(ctx, "h2")
	must(t, err)
	after := map[core.Kind][]float64{}
	for _, e := range events {
		if e.Time.After(off) {
			after[e.Kind] = append(after[e.Kind], ms(e.Time.Sub(off)))
		}
	}
	t.Logf("decided after %.0f ms; QEMU launched after %.0f ms; booted after %.0f ms; protected after %.0f ms",
		after[core.FailOver], launches(t, b, "h2", off), after[core.Restored], after[core.Synced])
	if len(after[core.FailOver]) != guests || len(after[core.Restored]) != guests {
		t.Errorf("%d failovers and %d boots, want %d each", len(after[core.FailOver]), len(after[core.Restored]), guests)
	}
	running, err := b.Host("h2").Exec(ctx, "virsh", "list", "--name", "--state-running")
	must(t, err)
	if got := len(strings.Fields(running)); got != guests {
		t.Errorf("h2 runs %d guests, want %d: %s", got, guests, running)
	}
}

// launches returns when libvirt launched the QEMUs of a crowd on a host, in ms after the given time.
func launches(t *testing.T, b *Bed, host string, since time.Time) (after []float64) {
	t.Helper()
	times, err := b.Run(t.Context(), host, "stat -c %.3Y /run/libvirt/qemu/c*.pid | sort")
	must(t, err)
	for _, field := range strings.Fields(times) {
		seconds, err := strconv.ParseFloat(field, 64)
		must(t, err)
		after = append(after, 1000*seconds-float64(since.UnixMilli()))
	}
	return after
}
