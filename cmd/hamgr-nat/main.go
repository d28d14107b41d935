// Command hamgr-nat is a NAT gateway whose mappings are replicated to a second host. It is also the example of how to
// write a network function with package vnf. A packet takes this path:
//
//	inside -> routes -> TUN device -> NAT.Packet -> wait for replication -> TUN device -> routes -> outside
//
// One goroutine reads packets, and another frees the ports of idle flows.
package main

import (
	"context"
	"os"
	"time"

	"github.com/hamgr/hamgr/cmd/hamgr-nat/nat"
	"github.com/hamgr/hamgr/cmd/internal/functioncmd"
	"github.com/hamgr/hamgr/hamgr/vnf"
	"github.com/hamgr/hamgr/internal/wait"
)

// release is set by the linker.
var release = "development"

func main() {
	functioncmd.Main(functioncmd.New("hamgr-nat", "A NAT gateway whose mappings survive a host failure", release, defaultConfig,
		loadConfig, func(ctx context.Context, c *Config) error { return run(ctx, c, functioncmd.ViaDaemon(c.Name)) }))
}

// run translates packets until ctx ends or the TUN device fails. startReplication registers the NAT with the local
// hamgr daemon, which decides whether this host is the active one.
func run(ctx context.Context, c *Config, startReplication functioncmd.StartFunc) error {
	device, err := openTUN(c.TUN)
	if err != nil {
		return err
	}
	defer device.Close()
	defer removeRoutes(c)
	if err := addRoutes(c); err != nil {
		return err
	}
	n := &nat.NAT{Outside: c.Outside.Value.As4()}
	for _, net := range c.Inside {
		n.Inside = append(n.Inside, net.Value)
	}
	replication, err := startReplication(n, vnf.Config{
		Mode: c.Mode, Out: device, Address: c.Address.Value, Device: c.Device, Port: c.Port, Socket: c.Hamgr,
	})
	if err != nil {
		return err
	}
	defer replication.Close()
	go expire(ctx, n, replication)
	failed := make(chan error, 1)
	go func() { failed <- readPackets(device, replication) }()
	select {
	case err := <-failed:
		return err
	case <-ctx.Done():
		return nil
	}
}

// expire periodically frees the ports of idle flows, until ctx ends.
func expire(ctx context.Context, n *nat.NAT, replication *vnf.Function) {
	for wait.Sleep(ctx, 10*time.Second) == nil {
		_ = replication.Do(n.Expire) // fails on the backup host, which receives the deletions from the active one
	}
}

// readPackets passes each packet from the TUN device to package vnf, which calls NAT.Packet in a transaction.
func readPackets(device *os.File, replication *vnf.Function) error {
	for b := make([]byte, 1<<16); ; {
		n, err := device.Read(b)
		if err != nil {
			return err
		}
		replication.Handle(b[:n])
	}
}
