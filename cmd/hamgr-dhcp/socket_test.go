package main

import (
	"errors"
	"strings"
	"testing"

	"github.com/insomniacslk/dhcp/dhcpv4"
	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/test/station"
)

// TestListen checks that libvirt can still start dnsmasq for another device, and that a second server on the same
// device is rejected.
func TestListen(t *testing.T) {
	station.NewWire(t)
	ours, err := listen("br0")
	must(t, err)
	defer ours.Close()
	c, err := loadConfig(write(t, someConfig))
	must(t, err)
	if err := (&Server{config: c}).send(ours, message(machine(1), dhcpv4.MessageTypeOffer), addr(nil)); err != nil {
		t.Errorf("an answer from an address that the host is about to get: %v", err)
	}

	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	must(t, err)
	defer unix.Close(fd)
	err = errors.Join(unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_REUSEPORT, 1),
		unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_REUSEADDR, 1),
		unix.Bind(fd, &unix.SockaddrInet4{Port: dhcpv4.ServerPort}), unix.BindToDevice(fd, "lo"))
	if err != nil {
		t.Errorf("dnsmasq cannot start: %v", err)
	}
	if _, err := listen("br0"); err == nil || !strings.Contains(err.Error(), "another DHCP server is running on br0") {
		t.Errorf("got %v for a second server, want an error that names the first", err)
	}
	if _, err := listen("br7"); err == nil || !strings.Contains(err.Error(), "no network interface br7") {
		t.Errorf("got %v for a missing device, want an error that names it", err)
	}
}
