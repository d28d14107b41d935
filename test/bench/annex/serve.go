package annex

import (
	"errors"
	"fmt"
	"io"
	"net"
	"time"

	"golang.org/x/net/ipv4"

	"github.com/hamgr/hamgr/cmd/hamgr-nat/nat"
	"github.com/hamgr/hamgr/hamgr/vnf"
)

func serveMasters() error { return Serve(net.IPv4(10, network, 0, clientNumber), Protections...) }

// Serve starts each function with each of the protections, for one client.
func Serve(client net.IP, protections ...Protection) error {
	for _, f := range Functions {
		for _, by := range protections {
			socket, err := connect(client, portOf(f, by))
			if err != nil {
				return err
			}
			handle, err := f.start(by, socket)
			if err != nil {
				return fmt.Errorf("%v, %v: %w", f, by, err)
			}
			go receive(socket, handle)
		}
	}
	return nil
}

// receive reads all pending packets with one system call, as programs with high packet rates do.
func receive(socket *net.UDPConn, handle func(...[]byte)) {
	batch, in := ipv4.NewPacketConn(socket), messages()
	for packets := [][]byte{}; ; {
		n, err := batch.ReadBatch(in, 0)
		if err != nil {
			continue // A client had exited before its reply arrived.
		}
		packets = packets[:0]
		for _, m := range in[:n] {
			packets = append(packets, m.Buffers[0][:m.N])
		}
		handle(packets...)
	}
}

// start returns a function's packet handler once its backup has a copy of the state.
func (f Function) start(by Protection, out io.Writer) (handle func(...[]byte), err error) {
	if by == None {
		plain := f.plain()
		return func(packets ...[]byte) {
			for _, b := range packets {
				plain(nat.Packet(b))
				_, _ = out.Write(b)
			}
		}, nil
	}
	reports := make(chan vnf.Report, 10)
	state := f.handler()
	side := vnf.New(state, vnf.Config{
		Mode: vnf.Mode(by.String()), Out: out, Report: func(r vnf.Report) { reports <- r },
	})
	order := vnf.Order{Generation: 1, Role: vnf.Master, Backup: address(backups, portOf(f, by))}
	if err := side.Obey(order); err != nil {
		return nil, err
	}
	return side.Handle, errors.Join(await(reports, vnf.Copied), configure(side, state))
}

// await returns when a side reports an event.
func await(reports chan vnf.Report, e vnf.Event) error {
	for limit := time.After(patience); ; {
		select {
		case r := <-reports:
			if r.Event == e || r.Err != nil {
				return r.Err
			}
		case <-limit:
			return errors.New("timed out waiting for the event " + string(e))
		}
	}
}
