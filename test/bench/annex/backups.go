package annex

import (
	"io"
	"net"

	"github.com/hamgr/hamgr/hamgr/vnf"
)

func serveBackups() error {
	for _, f := range Functions {
		for _, by := range []Protection{Buffer, Replay} {
			ln, err := net.Listen("tcp", address(backups, portOf(f, by)))
			if err != nil {
				return err
			}
			side := vnf.New(f.handler(), vnf.Config{Mode: vnf.Mode(by.String()), Listener: ln})
			if err := side.Obey(vnf.Order{Generation: 1, Role: vnf.Backup}); err != nil {
				return err
			}
		}
	}
	ln, err := net.Listen("tcp", address(backups, echoPort))
	if err != nil {
		return err
	}
	go func() {
		for {
			c, err := ln.Accept()
			if err != nil {
				return
			}
			// The wrappers keep the kernel from splicing, so the process copies the data as it would a log.
			go func() { _, _ = io.Copy(struct{ io.Writer }{c}, struct{ io.Reader }{c}) }()
		}
	}()
	return nil
}
