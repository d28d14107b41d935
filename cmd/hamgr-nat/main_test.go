package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"os"
	"testing"
	"time"

	"github.com/vishvananda/netlink"

	"github.com/hamgr/hamgr/cmd/internal/functioncmd"
	"github.com/hamgr/hamgr/hamgr/vnf"
	"github.com/hamgr/hamgr/test/check"
	"github.com/hamgr/hamgr/test/router"
	"github.com/hamgr/hamgr/test/station"
)

var must = check.Must

func TestMain(m *testing.M) {
	station.Main(func(config string, start functioncmd.StartFunc) error {
		c, err := loadConfig(config)
		if err != nil {
			return err
		}
		return run(context.Background(), c, start)
	})
	os.Exit(m.Run())
}

const wireConfig = `
address: 10.9.0.1/24
device: eth0
outside: 198.51.100.7
inside: [10.9.0.21/32]
`

// forward makes a machine a router with a route to the server.
func forward() error {
	return errors.Join(os.WriteFile("/proc/sys/net/ipv4/ip_forward", []byte("1"), 0),
		netlink.RouteAdd(&netlink.Route{
			Dst: &net.IPNet{IP: net.IPv4(203, 0, 113, 1), Mask: net.CIDRMask(32, 32)}, Gw: net.IPv4(10, 9, 0, 30),
		}))
}

// forget flushes a machine's neighbour cache, as the new host's announcement would.
func forget() error {
	all, err := netlink.NeighList(0, netlink.FAMILY_V4)
	for _, n := range all {
		if n.IP.Equal(net.IPv4(10, 9, 0, 1)) {
			err = errors.Join(err, netlink.NeighDel(&n))
		}
	}
	return err
}

// echo answers each line of a client with its address and the line.
func echo(ln net.Listener) {
	for {
		c, err := ln.Accept()
		if err != nil {
			return
		}
		go func() {
			defer c.Close()
			for in := bufio.NewReader(c); ; {
				line, err := in.ReadString('\n')
				if err != nil {
					return
				}
				fmt.Fprint(c, c.RemoteAddr(), " ", line)
			}
		}()
	}
}

// TestHostDies checks that a TCP connection through the NAT survives a failover, in every replication mode.
func TestHostDies(t *testing.T) {
	for _, mode := range []vnf.Mode{vnf.Buffer, vnf.Replay} {
		t.Run(string(mode), func(t *testing.T) { hostDies(t, wireConfig+"mode: "+string(mode)) })
	}
}

func hostDies(t *testing.T, config string) {
	log.SetOutput(io.Discard)
	station.NewWire(t)
	host := func(number int) *station.Station {
		return station.New(t, number, write(t, config), forward)
	}
	master, backup := host(11), host(12)
	station.Protect(t, master, backup, 12)
	client, server := station.NewMachine(t, 21), station.NewMachine(t, 30)

	var ln net.Listener
	err := server.Do(func() (err error) {
		if err = station.AddAddress("203.0.113.1/32"); err == nil {
			ln, err = net.Listen("tcp4", "203.0.113.1:7")
		}
		return err
	})
	must(t, err)
	defer ln.Close()
	go echo(ln)
	var c net.Conn
	err = client.Do(func() (err error) {
		c, err = net.DialTimeout("tcp4", "203.0.113.1:7", time.Minute)
		return err
	})
	must(t, err)
	defer c.Close()
	_ = c.SetDeadline(time.Now().Add(time.Minute))
	say := func(line string) (from string) {
		t.Helper()
		fmt.Fprintln(c, line)
		var got string
		if _, err := fmt.Fscan(c, &from, &got); err != nil || got != line {
			t.Fatalf("got %q, %v, want %q", got, err, line)
		}
		return from
	}
	before := say("hello")
	if addr, _, _ := net.SplitHostPort(before); addr != "198.51.100.7" {
		t.Errorf("the server sees %s", before)
	}
	master.Kill()
	backup.TakeOver(t)
	for _, m := range []*router.Machine{client, server} {
		must(t, m.Do(forget))
	}
	if after := say("again"); after != before {
		t.Errorf("the server saw %s, and sees %s", before, after)
	}
}
