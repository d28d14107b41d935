// Command outagetool runs on a lab's hosts for the outage benchmarks. It is a process of its own, so that the work of
// cutting a host's power cannot stall it.
//
//	outagetool ping ADDRESS    sends echo requests
//	outagetool ledger ADDRESS  uses the minimal guest's ledger over one TCP connection
//	outagetool relay SOCKET    offers this host's libvirt at another path, for virsh migrate
//
// It stops when its standard input ends. A client then prints its responses as JSON.
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
)

func main() {
	if err := run(os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, "outagetool:", err)
		os.Exit(1)
	}
}

func run(args []string) error {
	commands := map[string]func(context.Context, string) error{"ping": ping, "ledger": ledger, "relay": relay}
	if len(args) != 2 || commands[args[0]] == nil {
		return errors.New("usage: outagetool ping ADDRESS | ledger ADDRESS | relay SOCKET")
	}

	ctx, cancel := context.WithCancel(context.Background())
	go func() {
		defer cancel()
		io.Copy(io.Discard, os.Stdin)
	}()
	return commands[args[0]](ctx, args[1])
}
