package vnf_test

import (
	"fmt"
	"net"
	"net/netip"

	"github.com/hamgr/hamgr/hamgr/vnf"
)

// Leases assigns each client its own address, as a DHCP server does.
type Leases struct {
	addresses vnf.Table[string, netip.Addr] // by client
	clients   vnf.Table[netip.Addr, string] // by address
}

func (l *Leases) lease(t vnf.Turn, client string) netip.Addr {
	if address, ok := l.addresses.Get(t, client); ok {
		return address
	}
	for {
		address := netip.AddrFrom4([4]byte{10, 0, byte(t.Rand()), byte(t.Rand())})
		if _, taken := l.clients.Get(t, address); !taken {
			l.addresses.Put(t, client, address)
			l.clients.Put(t, address, client)
			return address
		}
	}
}

// serve answers requests. Each request is the name of a client.
func (l *Leases) serve(f *vnf.Function, socket net.PacketConn) {
	for {
		request := make([]byte, 1500)
		n, from, err := socket.ReadFrom(request)
		if err != nil {
			return
		}
		go func() {
			var address netip.Addr
			err := f.Do(func(t vnf.Turn) { address = l.lease(t, string(request[:n])) })
			if err == nil { // the backup has the lease by now
				socket.WriteTo([]byte(address.String()), from)
			}
		}()
	}
}

// A lease server loses its host, and the second host still knows the leases. Both run in one process here.
func Example() {
	start := func() (f *vnf.Function, reports chan vnf.Report, server, log net.Addr) {
		socket, err := net.ListenPacket("udp", "127.0.0.1:0")
		if err != nil {
			panic(err)
		}
		listener, err := net.Listen("tcp", "127.0.0.1:0") // use tls.Listen if other machines can reach it
		if err != nil {
			panic(err)
		}
		leases := new(Leases)
		reports = make(chan vnf.Report, 10)
		f = vnf.New(leases, vnf.Config{Listener: listener, Report: func(r vnf.Report) { reports <- r }})
		go leases.serve(f, socket)
		return f, reports, socket.LocalAddr(), listener.Addr()
	}
	first, events, server1, _ := start()
	second, events2, server2, log := start()
	defer second.Close()

	second.Obey(vnf.Order{Generation: 1, Role: vnf.Backup})
	first.Obey(vnf.Order{Generation: 1, Role: vnf.Master, Backup: log.String()})
	for r := range events {
		fmt.Println("first host:", r.Event)
		if r.Event == vnf.Copied {
			break
		}
	}
	before := ask(server1, "laptop")
	first.Close()

	second.Obey(vnf.Order{Generation: 2, Role: vnf.Master})
	for r := range events2 {
		if r.Event == vnf.Serving {
			break
		}
	}
	fmt.Println("the same address:", ask(server2, "laptop") == before)
	// Output:
	// first host: serving
	// first host: copied
	// the same address: true
}

func ask(server net.Addr, client string) string {
	conn, err := net.Dial("udp", server.String())
	if err != nil {
		panic(err)
	}
	defer conn.Close()
	answer := make([]byte, 100)
	fmt.Fprint(conn, client)
	n, err := conn.Read(answer)
	if err != nil {
		panic(err)
	}
	return string(answer[:n])
}
