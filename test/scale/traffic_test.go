package scale

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"sync"
	"time"

	"github.com/vishvananda/netlink"

	"github.com/hamgr/hamgr/test/check"
	"github.com/hamgr/hamgr/test/router"
	"github.com/hamgr/hamgr/test/traffic"
)

// excused reports whether a flow was lost with a guest.
func (w *world) excused(client net.Addr) bool {
	of, _ := netip.ParseAddrPort(client.String())
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, f := range w.lost {
		if f.Port == of.Port() && f.Proto == client.Network() {
			return true
		}
	}
	return false
}

// talk sends traffic through the guests over IPv4 and IPv6. The returned function stops it, and returns the clients'
// counters.
func (w *world) talk(l traffic.Load) (stop func() []traffic.Counts) {
	w.Helper()
	client, err := router.NewMachine()
	must(w.T, err)
	server, err := router.NewMachine()
	must(w.T, err)
	must(w.T, client.Station("in", 1, 2))
	must(w.T, server.Station("out", 2, 2))
	w.client, l.Excused = client, w.excused
	l.Dial = func(network, address string) (c net.Conn, err error) {
		err = client.Do(func() error { c, err = traffic.Dial(network, address); return err })
		return c, err
	}
	var clients, servers sync.WaitGroup
	serving, end := context.WithCancel(context.Background())
	ctx, cancel := context.WithCancel(context.Background())
	for i, n := range networks {
		neighbour, err := router.NewMachine()
		must(w.T, err)
		must(w.T, neighbour.Station(n, i+1, 3))
		servers.Go(func() {
			for serving.Err() == nil {
				if err := neighbour.Do(func() error { return askAnew(i + 1) }); err != nil {
					w.wrong(err)
				}
				time.Sleep(500 * time.Millisecond)
			}
			neighbour.Close()
		})
	}
	addresses := []string{"10.2.0.2:7", "[fd02::2]:7"}
	all := make([]traffic.Counts, len(addresses))
	for i, address := range addresses {
		ready := make(chan struct{})
		servers.Go(func() {
			err := server.Do(func() error { return traffic.Serve(serving, address, func() { close(ready) }) })
			if err != nil {
				w.wrong(err)
				close(ready)
			}
		})
		check.Receive(w, ready, "the server is ready")
		clients.Go(func() {
			last := 0
			all[i] = l.Run(ctx, address, func(c traffic.Counts) {
				if c.Lost() > last {
					w.say("WRONG: %+v", c)
				}
				last = c.Lost()
			})
		})
	}
	return func() []traffic.Counts {
		cancel()
		clients.Wait()
		end()
		servers.Wait()
		must(w.T, errors.Join(client.Close(), server.Close()))
		return all
	}
}

// askAnew makes a machine resolve its router's addresses again. Hosts learn those addresses from the replies, and busy
// clients may not send a request for hours.
func askAnew(network int) error {
	link, err := netlink.LinkByName("eth0")
	if err != nil {
		return err
	}
	for _, format := range []string{"10.%d.0.1", "fd0%d::1"} {
		ip := fmt.Sprintf(format, network)
		// There may be no entry.
		_ = netlink.NeighDel(&netlink.Neigh{LinkIndex: link.Attrs().Index, IP: net.ParseIP(ip)})
		c, err := net.Dial("udp", net.JoinHostPort(ip, "9"))
		if err != nil {
			return err
		}
		c.Write([]byte{1})
		c.Close()
	}
	return nil
}
