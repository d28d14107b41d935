// Command hamgr-client manages a cluster from a machine that is not part of it, such as a laptop or a CI runner.
package main

import (
	"os"

	"github.com/hamgr/hamgr/cmd/internal/command"
	"github.com/hamgr/hamgr/cmd/internal/command/all"
)

// release is set by the linker.
var release = ""

func main() {
	a := &command.App{ClientOnly: true, Release: release, Out: os.Stdout, ErrOut: os.Stderr}
	a.Main(a.Root(all.Commands))
}
