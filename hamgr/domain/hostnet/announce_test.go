package hostnet

import (
	"bytes"
	"net"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/test/bridge"
)

// received returns the frames that have reached the guest since the last call.
func (h guestHost) received() (all []byte) {
	h.Must(unix.SetNonblock(h.qemu, true))
	for buf := make([]byte, 2048); ; {
		n, err := unix.Read(h.qemu, buf)
		if err != nil {
			return all
		}
		all = append(all, buf[bridge.VnetHeader:n]...)
	}
}

// A failover comes before the replica's port forwards. The calls are those of restore.announce.
func TestWholeAnnouncementWaitsForThePort(t *testing.T) {
	for name, stp := range map[string]string{"plain": "0", "spanning tree": "1"} {
		t.Run(name, func(t *testing.T) {
			h := newGuestHost(t)
			runScript(h.Host, "ip link set br0 address 02:00:00:00:01:01 type bridge forward_delay 200 stp_state "+stp+
				"; ip address add 192.0.2.1/24 dev br0; ip link set vnet0 nomaster; ip link set vnet0 master br0")
			if err := announceNIC(t.Context(), guestNIC, time.Now()); err != nil {
				t.Errorf("the first announcement has failed: %v", err)
			}
			if blocked, _ := BlockedPort(t.Context(), []NIC{guestNIC}); blocked != "" {
				h.received() // The bridge drops the guest's answers to these.
			}
			h.Must(AnnounceAddresses(t.Context(), guestNIC, nil))
			got := h.received()
			if !bytes.Contains(got, gratuitousARPFrame(h.Link("br0").Attrs().HardwareAddr, net.IPv4(192, 0, 2, 1))) {
				t.Error("the guest was not told about its new gateway")
			}
			if !bytes.Contains(got, igmpQuery) {
				t.Error("the guest was not asked for its multicast groups once its port forwarded")
			}
		})
	}
}
