package traffic

import (
	"context"
	"errors"
	"io"
	"net"
)

// Serve echoes TCP and UDP on an address until ctx is done. It calls ready once it is listening.
func Serve(ctx context.Context, address string, ready func()) error {
	config := net.ListenConfig{KeepAlive: -1}
	listener, err := config.Listen(ctx, "tcp", address)
	if err != nil {
		return err
	}
	datagrams, err := config.ListenPacket(ctx, "udp", listener.Addr().String())
	if err != nil {
		return errors.Join(err, listener.Close())
	}
	defer context.AfterFunc(ctx, func() { listener.Close(); datagrams.Close() })()
	go echo(datagrams)
	ready()
	for {
		conn, err := listener.Accept()
		if ctx.Err() != nil {
			return nil
		}
		if err != nil {
			return err
		}
		go func() {
			defer conn.Close()
			io.Copy(conn, conn) // The client reports any error.
		}()
	}
}

func echo(conn net.PacketConn) {
	b := make([]byte, most)
	for {
		n, from, err := conn.ReadFrom(b)
		if errors.Is(err, net.ErrClosed) {
			return
		}
		if err == nil {
			conn.WriteTo(b[:n], from) // The client repeats a lost datagram.
		}
	}
}
