package vnf

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strconv"
	"syscall"
)

// ListenPacket opens a UDP socket on the service address (Config.Address), so that replies come from that address. It
// can be opened on all hosts, but receives packets only on the host that currently has the address. If no service
// address is configured, it listens on all addresses.
func (f *Function) ListenPacket(port int) (net.PacketConn, error) {
	host := ""
	if a := f.config.Address; a.IsValid() {
		host = a.Addr().String()
	}
	c := net.ListenConfig{Control: func(_, _ string, raw syscall.RawConn) (err error) {
		controlErr := raw.Control(func(fd uintptr) { err = allowNonLocalBind(fd) })
		return errors.Join(controlErr, err)
	}}
	conn, err := c.ListenPacket(context.Background(), "udp", net.JoinHostPort(host, strconv.Itoa(port)))
	if err != nil {
		return nil, fmt.Errorf("vnf: %w", err)
	}
	return conn, nil
}
