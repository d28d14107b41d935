package router

import (
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"strings"
	"sync/atomic"

	"github.com/vishvananda/netlink"
)

// Cards is the number of a router's network cards. The clients are behind the first, and the servers behind the second.
const Cards = 2

// Router is a Linux firewall, which is host 1 on both networks.
type Router struct {
	*Machine
	cards [Cards]*os.File
	taps  atomic.Pointer[Taps] // where it is plugged in
}

// rules accepts connections from the inside, and drops packets that belong to no connection. A datagram starts a flow
// unless its first byte is 0, which reveals the datagrams that reach a router without their state. The flows in excused
// were lost with another router, and are counted separately.
const rules = `table inet f {
	counter stateless { }
	counter lost { }
	set excused { type inet_proto . inet_service; }
	set which { type inet_proto . inet_service . inet_service; size 1000; flags dynamic; }
	chain forward {
		type filter hook forward priority 0; policy drop;
		ct state established,related accept
		ct state new iifname "eth0" meta l4proto != udp accept
		ct state new iifname "eth0" @th,64,8 != 0 accept
		iifname "eth0" meta l4proto . th sport @excused counter name lost drop
		iifname "eth1" meta l4proto . th dport @excused counter name lost drop
		meta l4proto != { tcp, udp } drop
		add @which { meta l4proto . th sport . th dport }
		counter name stateless drop
	}
}`

// New creates a router that is not plugged in.
func New(macs [Cards]net.HardwareAddr) (*Router, error) {
	m, err := NewMachine()
	if err != nil {
		return nil, err
	}
	r := &Router{Machine: m}
	err = r.Do(func() error {
		for i := range r.cards {
			name := fmt.Sprint("eth", i)
			if r.cards[i], err = openTap(name); err != nil {
				return err
			}
			link, err := netlink.LinkByName(name)
			if err != nil {
				return err
			}
			if err := netlink.LinkSetHardwareAddr(link, macs[i]); err != nil {
				return err
			}
			if err := configure(name, i+1, false, 1); err != nil {
				return err
			}
		}
		for name, value := range map[string]string{
			"ipv4/ip_forward": "1", "ipv6/conf/all/forwarding": "1", "netfilter/nf_conntrack_tcp_loose": "0",
			// Late packets still belong to their flow.
			"netfilter/nf_conntrack_tcp_timeout_close": "120", "netfilter/nf_conntrack_tcp_timeout_last_ack": "120",
		} {
			if err := os.WriteFile("/proc/sys/net/"+name, []byte(value), 0); err != nil {
				return err
			}
		}
		return nft(rules)
	})
	if err != nil {
		return nil, errors.Join(err, r.Close())
	}
	for i, card := range r.cards {
		go pump(card, func(frame []byte) {
			if t := r.taps.Load(); t != nil {
				t.files[i].Write(frame)
			}
		})
	}
	return r, nil
}

func nft(text string) error {
	c := exec.Command("nft", "-f", "-")
	c.Stdin = strings.NewReader(text)
	if out, err := c.CombinedOutput(); err != nil {
		return fmt.Errorf("nft: %w: %s", err, out)
	}
	return nil
}

// Close removes the router and its state.
func (r *Router) Close() error {
	r.taps.Store(nil)
	errs := []error{r.Machine.Close()}
	for _, card := range r.cards {
		if card != nil {
			errs = append(errs, card.Close())
		}
	}
	return errors.Join(errs...)
}
