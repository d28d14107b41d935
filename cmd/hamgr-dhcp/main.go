// Command hamgr-dhcp is a DHCP server whose leases survive a host failure. It runs on two hosts, and hamgr decides
// which of them is active.
//
// Package vnf replicates the lease tables from the active host to the backup host. Each request is handled in its own
// goroutine, in a transaction on those tables. The reply is sent only after the backup host has the lease.
package main

import (
	"context"
	"fmt"

	"github.com/hamgr/hamgr/cmd/internal/functioncmd"
	"github.com/hamgr/hamgr/hamgr/vnf"
	"github.com/hamgr/hamgr/internal/sockets"
)

// release is set by the linker.
var release = "development"

func main() {
	root := functioncmd.New("hamgr-dhcp", "A DHCP server whose leases survive a host failure", release, defaultConfig,
		loadConfig, func(ctx context.Context, c *Config) error { return run(ctx, c, functioncmd.ViaDaemon(c.Name)) })

	// functioncmd.New has defined the subcommands serve and check. This adds a third.
	root.AddCommand(leasesCommand())
	functioncmd.Main(root)
}

// run serves DHCP requests and the lease list until ctx ends or either of them fails. startReplication registers the
// server with the local hamgr daemon, which decides whether this host is the active one.
func run(ctx context.Context, c *Config, startReplication functioncmd.StartFunc) error {
	dhcpSocket, err := listen(c.Device)
	if err != nil {
		return err
	}
	defer dhcpSocket.Close()
	leaseListener, err := sockets.ListenUnix(c.Socket) // hamgr-dhcp leases connects to it
	if err != nil {
		return fmt.Errorf("socket: %w", err)
	}
	defer leaseListener.Close()
	server := &Server{config: c}
	replication, err := startReplication(server,
		vnf.Config{Address: c.Address.Value, Device: c.Device, Port: c.Port, Socket: c.Hamgr})
	if err != nil {
		return err
	}
	defer replication.Close()
	failed := make(chan error, 2)
	go func() { failed <- server.serveDevice(ctx, replication, dhcpSocket) }()
	go func() { failed <- server.serveLeaseList(replication, leaseListener) }()
	select {
	case err := <-failed:
		return err
	case <-ctx.Done():
		return nil
	}
}
