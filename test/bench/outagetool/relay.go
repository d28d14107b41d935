package main

import (
	"context"
	"io"
	"net"
	"os"
)

func relay(ctx context.Context, path string) error {
	os.Remove(path) // An interrupted run may have left it.
	listener, err := net.Listen("unix", path)
	if err != nil {
		return err
	}
	context.AfterFunc(ctx, func() { listener.Close() })
	forward := func(to, from net.Conn) {
		defer to.Close()
		io.Copy(to, from)
	}

	for {
		caller, err := listener.Accept()
		if ctx.Err() != nil {
			return nil
		}
		if err != nil {
			return err
		}
		libvirt, err := net.Dial("unix", "/run/libvirt/libvirt-sock")
		if err != nil {
			return err
		}
		go forward(libvirt, caller)
		go forward(caller, libvirt)
	}
}
