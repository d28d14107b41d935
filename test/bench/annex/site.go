package annex

import (
	"errors"
	"fmt"
	"net"
	"os"

	"github.com/vishvananda/netlink"

	"github.com/hamgr/hamgr/bufferqdisc/steer"
	"github.com/hamgr/hamgr/test/bridge"
	"github.com/hamgr/hamgr/test/router"
)

// site has two hosts with an instance each, and the clients. A host is a bridge with a tap.
//
//	clients --- switch --+-- host0: [programs] --- tap0 --- instance 0
//	                     '-- host1: [programs] --- tap1 --- instance 1
type site struct {
	*router.Machine
	instances [2]*instance
	clients   *os.File
}

func newSite() (s *site, err error) {
	s = &site{}
	if s.Machine, err = router.NewMachine(); err != nil {
		return nil, err
	}
	if err = s.Do(s.build); err != nil {
		return nil, errors.Join(err, s.close())
	}
	return s, nil
}

func (s *site) build() (err error) {
	// IPv6 would add packets.
	if err := os.WriteFile("/proc/sys/net/ipv6/conf/default/disable_ipv6", []byte("1"), 0); err != nil {
		return err
	}
	if err := makeBridge("switch"); err != nil {
		return err
	}
	if s.clients, err = openTap("clients", "switch"); err != nil {
		return err
	}
	for n := range s.instances {
		host, uplink := fmt.Sprint("host", n), fmt.Sprint("uplink", n)
		i := &instance{number: byte(n), tap: fmt.Sprint("tap", n), flows: map[uint32]bool{}}
		veth := &netlink.Veth{LinkAttrs: bridge.Named(uplink), PeerName: fmt.Sprint("port", n)}
		if err := errors.Join(makeBridge(host), netlink.LinkAdd(veth)); err != nil {
			return err
		}
		if i.card, err = openTap(i.tap, host); err != nil {
			return err
		}
		s.instances[n] = i
		nic := steer.NIC{Tap: i.tap, MAC: mac(i.number), Members: []net.HardwareAddr{mac(0), mac(1)}, Divided: true}
		if err := errors.Join(bridge.PlugIn(host, uplink), bridge.PlugIn("switch", fmt.Sprint("port", n)),
			steer.Attach(steer.Guest{Member: n, Host: i.number + 1, NICs: []steer.NIC{nic}}, owners(0))); err != nil {
			return err
		}
		go i.serve()
		if err := i.announce(); err != nil {
			return err
		}
	}
	return nil
}

func (s *site) close() error {
	errs := []error{s.Close()}
	for _, i := range s.instances {
		if i != nil {
			errs = append(errs, i.card.Close())
		}
	}
	if s.clients != nil {
		errs = append(errs, s.clients.Close())
	}
	return errors.Join(errs...)
}

// owners assigns the upper half of the slots to an instance, and the rest to the first instance.
func owners(upper uint8) (s steer.Split) {
	for i := steer.Slots / 2; i < steer.Slots; i++ {
		s.Owner[i] = upper
	}
	return s
}

// tables calls f with an instance's BPF tables.
func (s *site) tables(n int, f func(*steer.Tables) error) error {
	return s.Do(func() error {
		t, err := steer.Open([]string{s.instances[n].tap})
		if err != nil {
			return err
		}
		return errors.Join(f(t), t.Close())
	})
}
