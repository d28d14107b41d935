package lab

import (
	"errors"
	"fmt"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netlink/nl"
	"github.com/vishvananda/netns"
	"golang.org/x/sys/unix"
)

// portForwarding is BR_STATE_FORWARDING in linux/if_bridge.h.
const portForwarding = 3

// Isolate makes the switch drop all frames from and to the host until reconnect is called. Unlike with CutAll, the host
// keeps its carrier and its neighbour table, as it does while a bond switches links.
func (h *Host) Isolate() (reconnect func() error, err error) { return h.Silence(h.lab.networks()...) }

// Silence is like Isolate, but only for the host's ports on the given networks.
func (h *Host) Silence(networks ...string) (reconnect func() error, err error) {
	reconnect = func() error {
		err := h.setPorts(networks, portForwarding)
		if errors.Is(err, unix.ENETDOWN) || h.State() == StateOff { // The ports forward again when their links come up.
			return nil
		}
		return err
	}
	if err := h.setPorts(networks, portDisabled); err != nil {
		return nil, errors.Join(err, reconnect())
	}
	return reconnect, nil
}

func (h *Host) setPorts(networks []string, state uint8) error {
	ns, err := netns.GetFromPid(h.lab.Switch().Pid())
	if err != nil {
		return fmt.Errorf("open the switch's namespace: %w", err)
	}
	defer ns.Close()
	socket, err := nl.GetNetlinkSocketAt(ns, netns.None(), unix.NETLINK_ROUTE)
	if err != nil {
		return fmt.Errorf("connect to the switch: %w", err)
	}
	defer socket.Close()
	set := func(port netlink.Link) error {
		return setPort(socket, port.Attrs().Index, []*nl.RtAttr{nl.NewRtAttr(nl.IFLA_BRPORT_STATE, []byte{state})})
	}
	for _, network := range networks {
		err = errors.Join(err, h.link(network, set))
	}
	return err
}
