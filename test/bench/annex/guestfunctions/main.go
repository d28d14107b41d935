// Command guestfunctions runs the benchmark's network functions inside a guest, with ordinary maps: checkpoints of
// the whole VM protect their state. Its argument is the client's address.
package main

import (
	"fmt"
	"net"
	"os"

	"github.com/hamgr/hamgr/test/bench/annex"
)

func main() {
	if len(os.Args) != 2 || net.ParseIP(os.Args[1]) == nil {
		fmt.Fprintln(os.Stderr, "usage: guestfunctions CLIENT-IP")
		os.Exit(2)
	}
	if err := annex.Serve(net.ParseIP(os.Args[1]), annex.None); err != nil {
		fmt.Fprintln(os.Stderr, "guestfunctions:", err)
		os.Exit(1)
	}
	select {}
}
