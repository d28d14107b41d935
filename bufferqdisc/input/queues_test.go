package input

import (
	"testing"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/test/bridge"
)

// TestASlowQueue uses a real tap with two queues, as libvirt creates it for <driver queues='2'/>. A packet in one queue
// counts as taken only once it has been read, however much was read from the other.
func TestASlowQueue(t *testing.T) {
	l := newLab(t, 0, false)
	l.primary.Enter()
	var queues [2]int
	for i := range queues {
		var err error
		queues[i], err = bridge.OpenQueue("two")
		must(t, err)
		defer unix.Close(queues[i])
	}

	must(t, bridge.PlugIn("br0", "two"))
	m, err := NewMirror(MirrorConfig{Name: "guest", Taps: []string{"two"}})
	must(t, err)
	defer func() { must(t, m.Close()) }()
	must(t, m.Start())
	slow, quick := &guest{fd: queues[0]}, &guest{fd: queues[1]}
	sent := uint64(0)
	flows := func() {
		for port := range byte(64) { // the kernel spreads flows over the queues
			p := bridge.IPFrame(clientMAC, broadcast, false, unix.IPPROTO_UDP, []byte("flow"), 0, false)
			udp := p[vnetHeader+14+20:]
			udp[1], udp[6], udp[7] = port, 0, 0 // another source port, and no checksum
			l.primary.write(p)
			sent++
		}
	}

	taken := func() uint64 {
		must(t, m.UpdateCounters())
		return m.account(0).taken
	}
	flows()
	taken()
	for quick.read() != nil {
	}

	flows()
	for quick.read() != nil {
	}
	if n := taken(); n != 0 {
		t.Errorf("taken %d, though the first of the slow queue is there still", n)
	}

	for slow.read() != nil {
	}
	if n := taken(); n != sent {
		t.Errorf("taken %d of %d, all read", n, sent)
	}
}
