package hostnet

import (
	"bytes"
	"context"
	"encoding/csv"
	"errors"
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"time"

	"github.com/vishvananda/netlink"
)

// The kernel does not know which ports belong to which bridge of Open vSwitch, so this file asks ovs-vsctl. libvirt
// needs that program too.

// vsctlTimeout is short, because a failover may be waiting.
const vsctlTimeout = 2 * time.Second

// isOpenVSwitch reports whether a bridge belongs to Open vSwitch, whose datapath in user space represents it as a tap.
func isOpenVSwitch(bridge netlink.Link) bool {
	return bridge != nil && (bridge.Type() == "openvswitch" || bridge.Type() == "tuntap")
}

func vsctl(ctx context.Context, args ...string) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, vsctlTimeout)
	defer cancel()
	c := exec.CommandContext(ctx, "ovs-vsctl", args...)
	c.WaitDelay = vsctlTimeout
	out, err := c.Output()
	if ctx.Err() != nil {
		return nil, fmt.Errorf("ovs-vsctl did not finish: %w", ctx.Err())
	}
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		return nil, fmt.Errorf("%s (%w)", bytes.TrimSpace(exit.Stderr), err)
	}
	return out, err
}

// ovsInterface is an interface of Open vSwitch, with the settings of its port. A bond is a port with several of them.
type ovsInterface struct {
	name, kind, bridge string
	vlans              []int // empty if the port carries all VLANs
}

// listOpenVSwitch reads all interfaces in one transaction.
func listOpenVSwitch(ctx context.Context) ([]ovsInterface, error) {
	out, err := vsctl(ctx, "--format=csv", "--data=bare", "--no-headings",
		"--", "--columns=name,ports", "list", "Bridge",
		"--", "--columns=_uuid,interfaces,vlan_mode,tag,trunks", "list", "Port",
		"--", "--columns=_uuid,name,type", "list", "Interface")
	if err != nil {
		return nil, err
	}
	return parseOpenVSwitch(out)
}

// parseOpenVSwitch tells the three tables of listOpenVSwitch apart by their number of columns.
func parseOpenVSwitch(tables []byte) (list []ovsInterface, err error) {
	r := csv.NewReader(bytes.NewReader(tables))
	r.FieldsPerRecord = -1
	rows, err := r.ReadAll()
	if err != nil {
		return nil, fmt.Errorf("parse the output of ovs-vsctl: %w", err)
	}
	bridges, vlans := map[string]string{}, map[string][]int{} // by the UUID of a port or an interface
	for _, row := range rows {
		switch len(row) {
		case 2:
			for _, port := range strings.Fields(row[1]) {
				bridges[port] = row[0]
			}
		case 5:
			for _, i := range strings.Fields(row[1]) {
				bridges[i], vlans[i] = bridges[row[0]], ovsVLANs(row[2], row[3], row[4])
			}
		case 3:
			list = append(list, ovsInterface{name: row[1], kind: row[2], bridge: bridges[row[0]], vlans: vlans[row[0]]})
		}
	}
	return list, nil
}

// ovsVLANs returns the VLANs of a port, or nil if it carries all; see ovs-vswitchd.conf.db(5).
func ovsVLANs(mode, tag, trunks string) []int {
	switch {
	case mode == "trunk", tag == "":
		return parseVLANs(trunks)
	case !strings.HasPrefix(mode, "native-"):
		return parseVLANs(tag)
	case trunks == "":
		return nil
	}
	return parseVLANs(tag + " " + trunks)
}

// readOpenVSwitch classifies the ports of the segment's bridge, according to the database of Open vSwitch.
func (s *segment) readOpenVSwitch(ctx context.Context, links linkList) error {
	all, err := listOpenVSwitch(ctx)
	if err != nil {
		return err
	}

	bridge := s.name()
	for _, name := range []string{s.name(), s.tap} { // A fake bridge is a port of its parent.
		if at := slices.IndexFunc(all, func(i ovsInterface) bool { return i.name == name }); at >= 0 {
			bridge = all[at].bridge
		}
	}
	for _, i := range all {
		link := links.named(i.name)
		member := s.vlan == 0 || slices.Contains(i.vlans, s.vlan)
		switch {
		case i.bridge != bridge:
		case !slices.Contains([]string{"", "system", "internal"}, i.kind):
			s.opaque = true
		case link == nil: // The database keeps the ports of devices that were removed.
		case i.kind != "internal":
			s.addPort(link, member || len(i.vlans) == 0 && i.name != s.tap)
		case member:
			s.own = append(s.own, link)
		}
	}
	return nil
}
