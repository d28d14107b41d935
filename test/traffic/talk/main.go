// Command talk runs package traffic on a lab's hosts. Without -to, it is the server. Otherwise it prints its counters
// as JSON once a second. After SIGTERM, it sends a last request on each flow, and prints the final counters.
package main

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/hamgr/hamgr/test/traffic"
)

func main() {
	serve := flag.String("serve", ":7000", "where to answer")
	to := flag.String("to", "", "the server to talk to")
	var load traffic.Load
	flag.IntVar(&load.Flows, "flows", 50, "at a time")
	flag.DurationVar(&load.Life, "life", time.Minute, "of the longest flows")
	flag.DurationVar(&load.Again, "again", 2*time.Second, "a datagram without an answer is sent again")
	flag.Uint64Var(&load.Seed, "seed", 1, "of lives and messages")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	if *to == "" {
		err := traffic.Serve(ctx, *serve, func() { fmt.Println("ready") })
		stop()
		if err != nil {
			fmt.Fprintln(os.Stderr, "talk:", err)
			os.Exit(1)
		}
		return
	}
	defer stop()
	out := json.NewEncoder(os.Stdout)
	out.Encode(load.Run(ctx, *to, func(c traffic.Counts) { out.Encode(c) }))
}
