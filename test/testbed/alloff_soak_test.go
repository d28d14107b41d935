//go:build soak

package testbed

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/hamgr/hamgr/test/guest/image"
	"github.com/hamgr/hamgr/test/lab"
)

// guestIgnoresShutdown is for libvirt, which waits five minutes by default. It does not start the guest by itself, either.
const guestIgnoresShutdown = `printf 'ON_BOOT=ignore\nSHUTDOWN_TIMEOUT=5\n' >>/etc/default/libvirt-guests`

// TestAllHostsAreOff: all hosts are shut down, and later all lose their power. The guest has autostart. Each time
// it is started again when the hosts are back, with all that it has written, and is protected again.
func TestAllHostsAreOff(t *testing.T) {
	b := own(t, Options{Hosts: 3, Kind: lab.Stock}, 3)
	for _, name := range b.hosts {
		onHost(t, b, name, guestIgnoresShutdown)
	}
	g := G1(128)
	g.Disks = []image.Disk{{}}
	must(t, b.Start(t.Context(), "h1", g))
	onHost(t, b, "h1", "virsh -q autostart g1")
	tell(t, b, "h1", "protect", "g1")
	waitAutostart(t, b, "h1", false) // the cluster knows of it
	b.outlastAllOff(t, func(h *lab.Host) error {
		_, err := h.Exec(t.Context(), "systemctl", "poweroff")
		return err
	})
	b.outlastAllOff(t, func(h *lab.Host) error {
		_, err := h.PowerOff()
		return err
	})
}

func (b *Bed) outlastAllOff(t *testing.T, off func(*lab.Host) error) {
	t.Helper()
	r := b.startRecorder(t)
	r.more(t, 10)
	r.Stop()
	before := protectedNow(t, b)
	order := slices.DeleteFunc(slices.Clone(b.hosts), func(name string) bool { return name == before.Primary })
	for _, name := range append(order, before.Primary) { // it is the last: no majority is left that could move the guest
		must(t, off(b.Host(name)))
	}
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
	defer cancel()
	for _, name := range b.hosts {
		must(t, b.Host(name).AwaitOff(ctx))
	}
	for _, name := range b.hosts {
		must(t, b.Host(name).Start())
	}
	now := protectedAfter(t, b, before.Generation)
	if !now.Autostart {
		t.Errorf("%+v", now.Protection)
	}
	must(t, b.WaitPing(t.Context(), guestAddr))
	r.check(t)
}
