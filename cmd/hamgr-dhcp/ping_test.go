package main

import (
	"net/netip"
	"os"
	"testing"
	"time"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netns"

	"github.com/hamgr/hamgr/test/check"
	"github.com/hamgr/hamgr/test/netspace"
)

// The kernel answers on the loopback device before the request's write returns, but the deadline of 1 ns has passed
// before the read.
func TestReplyToAPingCountsAfterTheDeadline(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("this test needs root")
	}
	s := &Server{config: &Config{Probe: time.Nanosecond}}
	s.config.Address.Value = netip.MustParsePrefix("127.0.0.1/8")
	check.Must(t, netspace.OnThread(func() error {
		space, err := netns.New()
		if err != nil {
			return err
		}
		defer space.Close()
		if err := netlink.LinkSetUp(&netlink.Device{LinkAttrs: netlink.LinkAttrs{Name: "lo"}}); err != nil {
			return err
		}
		if !s.answersPing(netip.MustParseAddr("127.0.0.2")) {
			t.Error("an address that has answered counts as free")
		}
		if err := os.WriteFile("/proc/sys/net/ipv4/icmp_echo_ignore_broadcasts", []byte("0"), 0); err != nil {
			return err
		}
		if s.answersPing(netip.MustParseAddr("127.255.255.255")) {
			t.Error("the reply of another address counts")
		}
		if err := os.WriteFile("/proc/sys/net/ipv4/icmp_echo_ignore_all", []byte("1"), 0); err != nil {
			return err
		}
		if s.answersPing(netip.MustParseAddr("127.0.0.2")) {
			t.Error("a silent address counts as used")
		}
		if s.answersPing(netip.MustParseAddr("127.0.0.1")) {
			t.Error("a request from the address counts as its reply")
		}
		return nil
	}))
}
