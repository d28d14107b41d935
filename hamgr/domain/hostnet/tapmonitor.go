package hostnet

import (
	"context"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/net/bpf"

	"github.com/hamgr/hamgr/bufferqdisc/input"
	"github.com/hamgr/hamgr/internal/rtnl"
)

// Frames from other hosts enter a bridge through an uplink, and leave it through the guest's tap. This file counts them
// at both places. If frames enter and none leave, it looks for the cause.

const (
	// minDropped is how many frames of a protocol must be lost, with none delivered, before that is reported.
	minDropped = 3
	// retestInterval is the time between two tests (see Filters) of a bridge that drops frames.
	retestInterval = 30 * time.Second
)

// tapMonitor detects a bridge that does not forward frames from its uplinks to one tap.
type tapMonitor struct {
	*segment
	tap       netlink.Link
	protocols []*protocolMonitor
	fromGuest counter // the frames that the guest sends; nil once it has sent one
	hold      int     // the index of the input.HoldDevice that is being counted, or 0

	testedAt time.Time // when the bridge was last tested
	filtered bool      // that test found a packet filter
	problem  string    // the diagnosis from that test
}

// start opens the counters for a guest with the given MAC address. After an error the caller must close them.
func (m *tapMonitor) start(mac net.HardwareAddr, links linkList) (err error) {
	if m.fromGuest, err = newCounter(fromMAC(mac), m.tap); err != nil {
		return err
	}

	for _, protocol := range testPackets {
		if protocol.etherType == markerEtherType {
			continue
		}
		p := &protocolMonitor{name: protocol.name}
		m.protocols = append(m.protocols, p)
		p.filter = toGuest(protocol.etherType, mac, m.bridge.Attrs().HardwareAddr)
		if p.atUplinks, err = newCounter(p.filter, m.uplinks...); err != nil {
			return err
		}
		if p.atTap, err = newCounter(p.filter, m.tap); err != nil {
			return err
		}
	}
	return m.followHold(links)
}

// followHold also counts the frames that are held while the guest is paused, which the bridge has forwarded too. Each
// session has a new device for them, and losses count only from the time at which that is watched.
func (m *tapMonitor) followHold(links linkList) error {
	hold := links.named(input.HoldDevice(m.tap.Attrs().Name))
	if hold == nil || hold.Attrs().Index == m.hold {
		return nil
	}
	for _, p := range m.protocols {
		if _, err := p.update(); err != nil {
			return err
		}
		if p.proven() {
			continue
		}
		both, err := newCounter(p.filter, m.tap, hold)
		if err != nil {
			return err
		}
		p.atTap.close()
		p.atTap, p.dropped = both, 0
	}
	m.hold = hold.Attrs().Index
	return nil
}

// check returns why frames for the guest do not reach its tap, or "" if none are known to be dropped.
func (m *tapMonitor) check(ctx context.Context) (string, error) {
	dropped, err := m.droppedProtocols()
	if err != nil {
		return "", err
	}
	if len(dropped) == 0 {
		m.problem = ""
		return "", nil
	}

	if time.Since(m.testedAt) < retestInterval {
		return m.problem, nil
	}
	problem, err := Filters(ctx, m.bridge.Attrs().Name)
	if err != nil {
		return "", err
	}

	switch {
	case problem != "":
		m.filtered = true
	case m.filtered: // The filter has been removed, and no frame has arrived since. Start counting again.
		m.filtered = false
		for _, p := range m.protocols {
			p.dropped = 0
		}
	default:
		problem = m.diagnose(ctx, strings.Join(dropped, " and "))
	}
	m.testedAt, m.problem = time.Now(), problem
	return problem, nil
}

// droppedProtocols returns the protocols whose frames arrive at the uplinks but never at the tap. Losses do not count
// until the guest has sent a frame: while it boots, the bridge may still associate its address with another port.
func (m *tapMonitor) droppedProtocols() (names []string, err error) {
	wasSilent := m.fromGuest != nil
	sent, err := m.fromGuest.take()
	if err != nil {
		return nil, err
	}
	if sent > 0 {
		m.fromGuest.close()
		m.fromGuest = nil
	}
	for _, p := range m.protocols {
		blocked, err := p.update()
		switch {
		case err != nil:
			return nil, err
		case wasSilent:
			p.dropped = 0
		case blocked:
			names = append(names, p.name)
		}
	}
	return names, nil
}

// diagnose explains the loss of frames in a bridge that has no packet filter.
func (m *tapMonitor) diagnose(ctx context.Context, protocols string) string {
	tap, bridge := m.tap.Attrs().Name, m.bridge.Attrs().Name
	nic := NIC{Tap: tap, Bridge: bridge, OpenVSwitch: !isBridge(m.bridge)}
	// If the port's state is unknown, the other causes are still worth checking.
	if blocked, _ := BlockedPort(ctx, []NIC{nic}); blocked != "" {
		return blocked + "; run hamgr check on that host for advice"
	}
	isolated := func(l netlink.Link) bool {
		port, err := rtnl.LinkGetProtinfo(l)
		return err == nil && port.Isolated
	}
	if i := slices.IndexFunc(m.uplinks, isolated); i >= 0 && isolated(m.tap) {
		return fmt.Sprintf("both are isolated ports of %s; run bridge link set dev %s isolated off",
			bridge, m.uplinks[i].Attrs().Name)
	}
	return fmt.Sprintf("%s packets for it arrive at this host, and %s does not forward them to %s; "+
		"compare its ports (%s)", protocols, bridge, tap, m.listCommand())
}

// protocolMonitor counts the frames of one protocol on both sides of the bridge. It stops after the first frame has
// reached the tap, because a firewall that passes some frames drops the others on purpose.
type protocolMonitor struct {
	name      string
	filter    []bpf.Instruction
	atUplinks counter
	atTap     counter // nil once a frame has reached the tap
	dropped   int     // the frames that have arrived at the uplinks so far
}

func (p *protocolMonitor) proven() bool { return p.atTap == nil }

// update reads the counters, and reports whether at least minDropped frames have arrived and none has reached the tap.
func (p *protocolMonitor) update() (blocked bool, err error) {
	arrived, err := p.atUplinks.take() // Read this first, so that a frame in transit is not counted as dropped.
	if err != nil || p.proven() {
		return false, err
	}
	p.dropped += arrived
	delivered, err := p.atTap.take()
	if delivered > 0 {
		p.close()
		return false, nil
	}
	return p.dropped >= minDropped, err
}

func (p *protocolMonitor) close() {
	p.atUplinks.close()
	p.atTap.close()
	p.atUplinks, p.atTap = nil, nil
}
