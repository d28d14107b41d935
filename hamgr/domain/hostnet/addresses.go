package hostnet

import (
	"cmp"
	"fmt"
	"io"
	"iter"
	"maps"
	"net"
	"slices"
	"time"

	"github.com/cilium/ebpf"
	"github.com/cilium/ebpf/link"
	"github.com/mdlayher/packet"
	"github.com/vishvananda/netlink"
	"golang.org/x/net/bpf"
	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/internal/rtnl"
)

const (
	// MaxAddresses is how many source addresses are remembered for a guest. The most recently used ones are kept.
	MaxAddresses = 256
	// addressLifetime is how long an unused address is remembered. Switches forget it within this time.
	addressLifetime = 30 * time.Minute
)

// Addresses records the source addresses of a guest's frames, such as those of its containers. The forwarding table of
// the bridge is not enough: it usually lacks the VLAN, and a spanning tree shortens its ageing time to seconds.
type Addresses struct {
	lastUsed *ebpf.Map         // the time of each source's last frame; 0 if it has left the guest
	nics     map[uint32]string // the MAC address of each interface, by the index of its tap
	open     []io.Closer
}

// source is the key of lastUsed.
type source struct {
	MAC  [6]byte
	VLAN uint16
	Tap  uint32
}

// WatchAddresses starts recording. It begins with the known addresses, and with those that the bridges have learned.
func WatchAddresses(nics []NIC, known []apiv1.SourceAddress) (*Addresses, error) {
	lastUsed, err := ebpf.NewMap(&ebpf.MapSpec{
		Type:       ebpf.Hash,
		KeySize:    12, // a source
		ValueSize:  8,  // a time.Duration
		MaxEntries: 4 * MaxAddresses,
	})
	if err != nil {
		return nil, fmt.Errorf("create a map for the guest's MAC addresses: %w", err)
	}

	a := &Addresses{lastUsed: lastUsed, nics: map[uint32]string{}, open: []io.Closer{lastUsed}}
	for _, n := range nics {
		if err := a.watch(n, known); err != nil {
			a.Close()
			return nil, fmt.Errorf("record the guest's MAC addresses at %s: %w", n.Tap, err)
		}
	}
	return a, nil
}

func (a *Addresses) watch(n NIC, known []apiv1.SourceAddress) error {
	tap, err := netlink.LinkByName(n.Tap)
	if err != nil {
		return err
	}
	index := uint32(tap.Attrs().Index)
	a.nics[index] = n.MAC

	learned, err := rtnl.ForwardingEntries(tap)
	if err != nil {
		return fmt.Errorf("read the forwarding table: %w", err)
	}
	for _, e := range learned {
		if !slices.Contains(parseVLANs(n.Port.Trunk), e.Vlan) {
			e.Vlan = 0 // The bridge has added the tag.
		}
		if e.State&netlink.NUD_PERMANENT == 0 {
			address := apiv1.SourceAddress{NIC: n.MAC, MAC: e.HardwareAddr.String(), VLAN: e.Vlan}
			known = append(slices.Clip(known), address)
		}
	}
	for mac, vlan := range sourcesOf(n, known) {
		_ = a.lastUsed.Put(source{[6]byte(mac), uint16(vlan), index}, monotonicNow()) // This fails if the map is full.
	}

	program, err := ebpf.NewProgram(recordSources(a.lastUsed))
	if err != nil {
		return fmt.Errorf("load the socket filter: %w", err)
	}
	defer program.Close()
	dropAll := &packet.Config{Filter: []bpf.RawInstruction{{Op: unix.BPF_RET | unix.BPF_K}}}
	socket, err := packet.Listen(&net.Interface{Index: int(index)}, packet.Raw, unix.ETH_P_ALL, dropAll)
	if err != nil {
		return err
	}
	a.open = append(a.open, socket)
	return link.AttachSocketFilter(socket, program)
}

func monotonicNow() time.Duration {
	var now unix.Timespec
	_ = unix.ClockGettime(unix.CLOCK_MONOTONIC, &now) // This clock always exists.
	return time.Duration(now.Nano())
}

// List returns the recent addresses in a fixed order, and forgets the others. It omits the untagged address of each
// interface, which is always announced.
func (a *Addresses) List() ([]apiv1.SourceAddress, error) { return a.listAt(monotonicNow()) }

func (a *Addresses) listAt(now time.Duration) (list []apiv1.SourceAddress, err error) {
	used := map[source]time.Duration{}
	entries := a.lastUsed.Iterate()
	for key, at := (source{}), time.Duration(0); entries.Next(&key, &at); {
		used[key] = at
	}

	newestFirst := func(a, b source) int { return cmp.Compare(used[b], used[a]) }
	for _, s := range slices.SortedFunc(maps.Keys(used), newestFirst) {
		address := apiv1.SourceAddress{NIC: a.nics[s.Tap], MAC: net.HardwareAddr(s.MAC[:]).String(), VLAN: int(s.VLAN)}
		switch {
		case used[s] == 0, now-used[s] > addressLifetime, len(list) == MaxAddresses:
			_ = a.lastUsed.Delete(s) // The next call tries again.
		case address.MAC != address.NIC || s.VLAN != 0:
			list = append(list, address)
		}
	}
	slices.SortFunc(list, func(a, b apiv1.SourceAddress) int {
		return cmp.Or(cmp.Compare(a.NIC, b.NIC), cmp.Compare(a.MAC, b.MAC), a.VLAN-b.VLAN)
	})
	return list, entries.Err()
}

// Close stops recording. a may be nil.
func (a *Addresses) Close() {
	if a == nil {
		return
	}
	for _, c := range a.open {
		c.Close()
	}
}

// sourcesOf yields the valid addresses of a list that belong to an interface, with their VLANs.
func sourcesOf(n NIC, list []apiv1.SourceAddress) iter.Seq2[net.HardwareAddr, int] {
	return func(yield func(net.HardwareAddr, int) bool) {
		for _, s := range list {
			if mac, _ := net.ParseMAC(s.MAC); s.NIC == n.MAC && len(mac) == 6 && !yield(mac, s.VLAN) {
				return
			}
		}
	}
}
