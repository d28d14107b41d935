//go:build soak

package testbed

import (
	"slices"
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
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
