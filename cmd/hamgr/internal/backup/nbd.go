package backup

import (
	"context"
	"fmt"
	"net"
	"sync"
	"syscall"

	"github.com/hamgr/hamgr/storage/nbd"
)

// serveNBD runs the user's backup program, and meanwhile serves the disks on the Unix socket given with --nbd. It
// returns when the program has exited and all connections are closed.
func (j *backupJob) serveNBD(ctx context.Context, disks []nbd.Export) error {
	oldMask := syscall.Umask(0o177) // only this user may read the guest's disks
	ln, err := net.Listen("unix", j.socket)
	syscall.Umask(oldMask)
	if err != nil {
		return fmt.Errorf("--nbd: %w", err)
	}

	var serving sync.WaitGroup
	defer serving.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	context.AfterFunc(ctx, func() { ln.Close() })
	serving.Go(func() {
		for conn, err := ln.Accept(); err == nil; conn, err = ln.Accept() {
			context.AfterFunc(ctx, func() { conn.Close() })
			serving.Go(func() {
				defer conn.Close()
				if err := nbd.ServeExports(conn, disks); err != nil && ctx.Err() == nil {
					fmt.Fprintln(j.ErrOut, "hamgr:", err)
				}
			})
		}
	})
	defer ln.Close() // which removes the socket
	return j.RunCommand(ctx, j.program)
}
