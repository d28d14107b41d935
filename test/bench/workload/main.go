// Command workload runs in a benchmark's guest, and computes, writes or transfers data on request.
package main

import (
	"log"
	"net"
	"runtime"

	"github.com/hamgr/hamgr/test/bench/internal/load"
)

func main() {
	runtime.GOMAXPROCS(runtime.NumCPU() + 1) // Busy loops on all CPUs must not delay the responses.
	listener, err := net.Listen("tcp", ":"+load.Port)
	if err != nil {
		log.Fatal(err)
	}
	log.Fatal(load.Serve(listener))
}
