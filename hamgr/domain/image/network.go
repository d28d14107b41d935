package image

import (
	"context"
	"net"
	"net/url"
	"slices"
	"strings"

	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/domain/internal/volume"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
)

// QEMU reaches some images over the network, so they have no path. This file gives them names that can be stored,
// compared and shown to users.

// defaultPorts has the ports that a definition may omit, by protocol. libvirt adds some of them to a running guest's
// XML.
var defaultPorts = map[string][]string{
	"rbd":     {"3300", "6789"},
	"iscsi":   {"3260"},
	"nbd":     {"10809"},
	"gluster": {"24007"},
}

// SourceID is like SourceName, but also names a network disk, as in rbd://mon1,mon2/vms/web1. That name contains no
// credentials. Compare two results with SameImage.
func SourceID(s *libvirtxml.DomainDiskSource) string {
	n := s.Network
	if n == nil {
		return SourceName(s)
	}

	var servers []string
	for _, host := range n.Hosts {
		servers = append(servers, serverName(n.Protocol, host))
	}
	if len(servers) == 0 && n.Config != nil { // Ceph's configuration file lists the monitors.
		servers = append(servers, url.PathEscape(n.Config.File))
	}
	slices.Sort(servers)

	name := n.Name
	if n.Protocol == "iscsi" && !strings.Contains(name, "/") {
		name += "/0" // the default LUN
	}
	return n.Protocol + "://" + strings.Join(slices.Compact(servers), ",") + "/" + name
}

func serverName(protocol string, host libvirtxml.DomainDiskSourceHost) string {
	name := strings.ToLower(host.Name)
	switch {
	case host.Socket != "":
		return url.PathEscape(host.Socket)
	case host.Port == "" || slices.Contains(defaultPorts[protocol], host.Port):
		return name
	}
	return net.JoinHostPort(name, host.Port)
}

// SameImage reports whether two results of SourceID are known to name one image. The servers of a network disk can
// change over time, so one in common is enough. Without one, an image of the same name may be in another cluster.
func SameImage(a, b string) bool {
	return a == b || mayBeSameImage(a, b) && !onOtherServers(a, b)
}

// mayBeSameImage reports whether two network disks differ at most in their servers.
func mayBeSameImage(a, b string) bool {
	x, y := parseNetworkID(a), parseNetworkID(b)
	return x.protocol != "" && x.protocol == y.protocol && x.name == y.name
}

// onOtherServers reports whether two network disks have the same protocol, but no server in common. The servers may be
// different ones, or may have new addresses.
func onOtherServers(a, b string) bool {
	x, y := parseNetworkID(a), parseNetworkID(b)
	common := slices.ContainsFunc(x.servers, func(server string) bool { return slices.Contains(y.servers, server) })
	return x.protocol != "" && x.protocol == y.protocol && !common
}

func isNetworkID(id string) bool { return parseNetworkID(id).protocol != "" }

type networkID struct {
	protocol, name string
	servers        []string
}

// parseNetworkID returns the zero value for a path, and for POOL/VOLUME.
func parseNetworkID(id string) networkID {
	protocol, rest, found := strings.Cut(id, "://")
	if !found || strings.Contains(protocol, "/") {
		return networkID{}
	}
	servers, name, _ := strings.Cut(rest, "/")
	return networkID{protocol: protocol, name: name, servers: strings.Split(servers, ",")}
}

// NetworkProtocol returns the protocol with which QEMU reaches an image, such as rbd. It returns "" for a file or a
// device of this host.
func NetworkProtocol(ctx context.Context, h *virt.Host, s *libvirtxml.DomainDiskSource) (string, error) {
	if s.Network != nil {
		return s.Network.Protocol, nil
	}
	if s.Volume == nil {
		return "", nil
	}

	at, err := volume.Locate(ctx, h, SourceName(s))
	if err != nil {
		return "", err
	}
	if at.PoolType == "iscsi" && s.Volume.Mode == "direct" { // By default, the host's kernel logs in to the target.
		return "iscsi", nil
	}
	return poolProtocols[at.PoolType], nil
}

// poolProtocols has the types of pool whose volumes only QEMU can open.
var poolProtocols = map[string]string{"iscsi-direct": "iscsi", "rbd": "rbd", "gluster": "gluster"}
