package hostnet

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"github.com/hamgr/hamgr/internal/ethernet"
)

// Port is how libvirt configures the bridge port of a tap. The settings come from the guest's definition, its libvirt
// network or its port group.
type Port struct {
	VLAN      int    // the VLAN of the guest's untagged frames, or 0
	Trunk     string // the VLANs in which the guest tags its frames, separated by commas
	Isolated  bool
	Interface string // the ID under which the controller of an Open vSwitch knows the port
}

// parseVLANs returns the numbers in a list that is separated by commas or spaces.
func parseVLANs(list string) (ids []int) {
	for _, field := range strings.Fields(strings.ReplaceAll(list, ",", " ")) {
		if id, err := strconv.Atoi(field); err == nil {
			ids = append(ids, id)
		}
	}
	return ids
}

// mainVLAN returns the VLAN in which reachability is checked, or 0 if the port has none.
func (p Port) mainVLAN() int { return cmp.Or(p.VLAN, cmp.Or(parseVLANs(p.Trunk)...)) }

// inEachVLAN returns the untagged frames, followed by a tagged copy for each VLAN of a trunk.
func (p Port) inEachVLAN(frames ...[]byte) [][]byte {
	all := slices.Clone(frames)
	for _, id := range parseVLANs(p.Trunk) {
		for _, f := range frames {
			all = append(all, withTag(f, id))
		}
	}
	return all
}

// withTag inserts an IEEE 802.1Q tag into a copy of a frame, unless vlan is 0.
func withTag(frame []byte, vlan int) []byte { return ethernet.InVLAN(frame, vlan) }

// VLANs returns the VLANs that the port is in. It returns only 0 for a port without VLANs.
func (p Port) VLANs() []int {
	main := p.mainVLAN()
	return append([]int{main}, slices.DeleteFunc(parseVLANs(p.Trunk), func(id int) bool { return id == main })...)
}
