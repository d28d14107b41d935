package main

import (
	"context"
	"fmt"
	"net"
	"sync"
	"syscall"

	"github.com/hamgr/hamgr/storage/nbd"
)

// serveNBD serves the disks while the backup program runs.
func (j *backupJob) serveNBD(ctx context.Context, disks []nbd.Export) error {
	mask := syscall.Umask(0o177) // only this user may read the guest's disks
	ln, err := net.Listen("unix", j.socket)
	syscall.Umask(mask)
	if err != nil {
		return fmt.Errorf("--nbd: %w", err)
	}
	var serving sync.WaitGroup
	defer serving.Wait()
	ctx, end := context.WithCancel(ctx)
	defer end()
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
	return j.RunHere(ctx, j.program)
}
