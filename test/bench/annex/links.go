package annex

import (
	"errors"
	"os"

	"github.com/vishvananda/netlink"

	"github.com/hamgr/hamgr/test/bridge"
)

func makeBridge(name string) error {
	if err := bridge.Make(name); err != nil {
		return err
	}
	l, err := netlink.LinkByName(name)
	if err != nil {
		return err
	}
	return netlink.LinkSetUp(l)
}

func openTap(name, to string) (*os.File, error) {
	fd, err := bridge.OpenTAP(name)
	if err != nil {
		return nil, err
	}
	tap := os.NewFile(uintptr(fd), name)
	l, err := netlink.LinkByName(name)
	if err != nil {
		return nil, errors.Join(err, tap.Close())
	}
	return tap, errors.Join(netlink.LinkSetTxQLen(l, 10000), bridge.PlugIn(to, name))
}
