// Command hamgr-client manages a cluster from a machine that is not part of it, such as a laptop or a CI runner.
package main

import (
	"context"
	"os"
	"os/signal"
	"syscall"

	"github.com/hamgr/hamgr/cmd/internal/command"
)

// release is set by the linker.
var release = ""

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	a := &command.App{ClientOnly: true, Release: release, Out: os.Stdout, ErrOut: os.Stderr}
	code := a.Run(ctx, a.Root(), os.Args[1:])
	stop()
	os.Exit(code)
}
