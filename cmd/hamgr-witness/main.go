// Command hamgr-witness is the daemon for a witness, a node that votes but runs no guests. Its package installs it
// under the name hamgr.
package main

import (
	"os"

	"github.com/spf13/cobra"

	"github.com/hamgr/hamgr/cmd/internal/command"
	"github.com/hamgr/hamgr/cmd/internal/command/all"
	"github.com/hamgr/hamgr/cmd/internal/member"
)

// release is set by the linker.
var release = ""

func main() {
	a := &command.App{Release: release, Out: os.Stdout, ErrOut: os.Stderr}
	root := a.Root(all.Commands)
	root.AddCommand(member.Join(a, true), member.Witness(a), member.SupportBundle(a))
	config := &cobra.Command{Use: "config", Short: "Reload this node's configuration"}
	root.AddCommand(command.Group(config, member.Reload(a)))
	a.Main(root)
}
