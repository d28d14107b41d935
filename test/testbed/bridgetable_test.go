package testbed

import (
	"fmt"
	"net"
	"slices"
	"strings"
	"testing"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/bufferqdisc/input"
	"github.com/hamgr/hamgr/test/netspace"
)

// containerMAC is an address that g1 uses once, like an idle container.
var containerMAC = net.HardwareAddr{2, 0x42, 0, 0, 0, 1}

// awaitContainerAt waits until the switch has containerMAC at a host's port.
func awaitContainerAt(t *testing.T, b *Bed, host string) {
	t.Helper()
	until(t, b, func() error {
		return netspace.Of(b.Switch().Pid(), func() error {
			port, err := netlink.LinkByName(b.Host(host).Port("guest"))
			if err != nil {
				return err
			}
			known, err := netlink.NeighList(port.Attrs().Index, unix.AF_BRIDGE)
			if !slices.ContainsFunc(known, func(n netlink.Neigh) bool { return slices.Equal(n.HardwareAddr, containerMAC) }) {
				return fmt.Errorf("the switch does not have %s at the port of %s (%w)", containerMAC, host, err)
			}
			return nil
		})
	})
}

func sendAsContainer(t *testing.T, b *Bed, host string) {
	t.Helper()
	tap := strings.Fields(saidOn(t, b, host, "virsh -q domiflist g1"))[0]
	must(t, netspace.Of(b.Host(host).Pid(), func() error {
		asGuest, err := input.Inject(tap)
		if err != nil {
			return err
		}
		defer asGuest.Close()
		_, err = asGuest.Write(slices.Concat([]byte("\xff\xff\xff\xff\xff\xff"), containerMAC, []byte{0x88, 0xb5}, make([]byte, 46)))
		return err
	}))
	awaitContainerAt(t, b, host)
}

// TestIdleContainerFollowsTheGuest checks the switch after two moves and a failover.
func TestIdleContainerFollowsTheGuest(t *testing.T) {
	b := running(t)
	sendAsContainer(t, b, b.copies(t)[0])
	tell(t, b, "h1", "protect", "g1")
	p := protectedNow(t, b)
	for _, args := range [][]string{{"move", "g1"}, {"move", "g1"}, {"failover", "g1", "--now", "--yes"}} {
		order(t, b, "h1", args...)
		p = protectedAfter(t, b, p.Generation)
		awaitContainerAt(t, b, p.Primary)
	}
}
