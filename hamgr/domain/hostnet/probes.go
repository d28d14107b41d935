package hostnet

import (
	"context"
	"crypto/sha256"
	"fmt"
	"net"
	"slices"
	"time"

	"github.com/hamgr/hamgr/bufferqdisc/input"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/internal/wait"
)

// Bridges with the same name on two hosts need not be in the same network. To find out, the guest's host broadcasts
// probes from its bridges (Probe), and the other host listens for them on its own (CheckBridges).

const (
	probeDuration = 10 * time.Second       // how long probes are sent
	probeInterval = 100 * time.Millisecond // the time between two probes
	listenTimeout = 2 * time.Second        // how long the other host waits for a probe
)

// Bridges is like probeBridges, but also tests which packets each bridge drops. Its probes outlast ctx.
func Bridges(ctx context.Context, nics []NIC) (bridges []apiv1.Bridge, err error) {
	bridges, err = probeBridges(context.WithoutCancel(ctx), nics)
	if err != nil {
		return nil, err
	}
	for i, b := range bridges {
		if bridges[i].Filters, err = Filters(ctx, b.Name); err != nil {
			return bridges, err
		}
	}
	return bridges, nil
}

// Probe is probeBridges for one interface. It returns no bridge if the interface itself is cut off.
func Probe(ctx context.Context, n NIC) ([]apiv1.Bridge, error) {
	links, err := listLinks()
	if err != nil {
		return nil, err
	}
	if problem, err := attachmentProblem(ctx, n, links); problem != "" || err != nil {
		return nil, err
	}
	return probeBridges(ctx, []NIC{n})
}

// probeBridges describes the bridges of a guest on this host, and starts broadcasting probes from them. The probes
// continue in the background for probeDuration, or until ctx ends.
func probeBridges(ctx context.Context, nics []NIC) (bridges []apiv1.Bridge, err error) {
	links, err := listLinks()
	if err != nil {
		return nil, err
	}
	for _, n := range nics {
		s, err := links.segmentOf(ctx, n)
		if err != nil {
			return nil, err
		}
		isDuplicate := func(b apiv1.Bridge) bool { return b.Name == s.name() && b.VLAN == s.vlan }
		if s == nil || links.named(n.Tap) == nil || slices.ContainsFunc(bridges, isDuplicate) {
			continue
		}
		b := apiv1.Bridge{Name: s.name(), VLAN: s.vlan, MTU: s.bridge.Attrs().MTU, Routed: s.uplinkProblem() != ""}
		b.Network = n.LibvirtNetwork
		if b.Trunk, _, err = links.checkTrunk(ctx, s, n.Port.Trunk); err != nil {
			return nil, err
		}
		if b.MAC, err = startProbes(ctx, n, s); err != nil {
			return nil, fmt.Errorf("send probes from %s: %w", b.Name, err)
		}
		bridges = append(bridges, b)
	}
	return bridges, nil
}

// startProbes broadcasts RARP requests in an interface's segment. It returns their source address, or "" if it sends
// none. The address is never the guest's, because the guest may move while the probes continue.
func startProbes(ctx context.Context, n NIC, s *segment) (string, error) {
	mac, open, device := s.bridge.Attrs().HardwareAddr, openDevice, s.name()
	if !isPlain(s.bridge) {
		if n.Filtered || s.opaque || !s.inVLAN { // The probes might be dropped although the guest's frames are not.
			return "", nil
		}
		sum := sha256.Sum256(fmt.Append(nil, mac, n.MAC))
		mac, open, device = append(net.HardwareAddr{0x02}, sum[:5]...), input.Inject, n.Tap
	}
	probe := rarpFrame(mac)
	if s.vlan != n.Port.VLAN {
		probe = withTag(probe, s.vlan)
	}
	w, err := open(device)
	if err != nil {
		return "", err
	}
	go func() {
		defer w.Close()
		wait.Within(ctx, probeDuration, probeInterval, func() (stop bool) {
			_, err := w.Write(probe)
			return err != nil // The bridge has been removed.
		})
	}()
	return mac.String(), nil
}
