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
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"time"

	"golang.org/x/net/icmp"
	"golang.org/x/net/ipv4"

	"github.com/hamgr/hamgr/internal/wait"
	"github.com/hamgr/hamgr/test/guest/client"
)

// interval is the time between two requests.
const interval = 8 * time.Millisecond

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

// ping does not match replies with requests. Each sample has its time of arrival in Sent, and no latency.
func ping(ctx context.Context, addr string) error {
	conn, err := net.Dial("ip4:icmp", addr)
	if err != nil {
		return err
	}
	go func() {
		defer conn.Close()
		for n := 0; wait.Sleep(ctx, interval) == nil; n++ {
			request, _ := (&icmp.Message{Type: ipv4.ICMPTypeEcho, Body: &icmp.Echo{Seq: n}}).Marshal(nil)
			conn.Write(request)
		}
	}()

	var samples []client.Sample
	for reply := make([]byte, 1500); ctx.Err() == nil; {
		if _, err := conn.Read(reply); err == nil {
			samples = append(samples, client.Sample{Sent: time.Now()})
		}
	}
	return json.NewEncoder(os.Stdout).Encode(samples)
}

func ledger(ctx context.Context, addr string) error {
	var samples []client.Sample
	r := client.Run(ctx, client.Options{
		Dial: new(net.Dialer).DialContext, Addr: addr + ":7000", Interval: interval, Patience: 30 * time.Second,
		Name: fmt.Sprint("client", os.Getpid()), Seed: uint64(os.Getpid()),
		Each: func(s client.Sample) { samples = append(samples, s) },
	})
	if r.Error != "" || r.Lost+r.RolledBack > 0 || r.TCPReset {
		return fmt.Errorf("the client has lost data or its connection: %+v", r)
	}
	return json.NewEncoder(os.Stdout).Encode(samples)
}

func relay(ctx context.Context, path string) error {
	os.Remove(path) // An interrupted run may have left it.
	listener, err := net.Listen("unix", path)
	if err != nil {
		return err
	}
	context.AfterFunc(ctx, func() { listener.Close() })
	forward := func(to, from net.Conn) {
		defer to.Close()
		io.Copy(to, from)
	}

	for {
		caller, err := listener.Accept()
		if ctx.Err() != nil {
			return nil
		}
		if err != nil {
			return err
		}
		libvirt, err := net.Dial("unix", "/run/libvirt/libvirt-sock")
		if err != nil {
			return err
		}
		go forward(libvirt, caller)
		go forward(caller, libvirt)
	}
}
