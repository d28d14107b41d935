package main

import (
	"context"
	"encoding/json"
	"fmt"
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
