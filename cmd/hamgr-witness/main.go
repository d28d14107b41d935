// Command hamgr-witness is hamgr for machines without guests, which decide with the hosts. Its package installs it as hamgr.
package main

import (
	"context"
	"os"
	"os/signal"
	"syscall"

	"github.com/hamgr/hamgr/cmd/internal/command"
	"github.com/hamgr/hamgr/cmd/internal/member"
)

// release is set by the linker.
var release = ""

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	a := &command.App{Release: release, Out: os.Stdout, ErrOut: os.Stderr}
	root := a.Root()
	root.AddCommand(member.Join(a, true), member.Witness(a), member.SupportBundle(a))
	code := a.Run(ctx, root, os.Args[1:])
	stop()
	os.Exit(code)
}
