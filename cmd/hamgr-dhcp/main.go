// Command hamgr-dhcp is a DHCP server whose leases survive a host failure. It runs on two hosts, and hamgr decides
// which of them is active.
//
// Each request is handled in its own goroutine, as a transaction (vnf.Turn). The reply is sent only after the backup
// host has the lease.
package main

import (
	"context"
	"encoding/json"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/hamgr/hamgr/cmd/internal/program"
	"github.com/hamgr/hamgr/hamgr/vnf"
)

// release is set by the linker.
var release = "development"

func main() {
	root := program.New("hamgr-dhcp", "A DHCP server whose leases survive a host failure", release, defaultConfig,
		loadConfig, func(ctx context.Context, c *Config) error { return run(ctx, c, program.Join(c.Name)) })

	format := "table"
	leases := &cobra.Command{Use: "leases", Short: "List the leases", Args: cobra.NoArgs}
	leases.Flags().StringVarP(&format, "output", "o", format, "output format: table or json")
	leases.RunE = func(cmd *cobra.Command, _ []string) error {
		if format != "table" && format != "json" {
			return fmt.Errorf("unknown output %q: use -o table or -o json", format)
		}
		c, err := loadConfig(program.ConfigPath(cmd))
		if err != nil {
			return err
		}
		rows, err := fetchList(c.Socket)
		if err != nil {
			return err
		}
		if format == "json" {
			e := json.NewEncoder(cmd.OutOrStdout())
			e.SetIndent("", "  ")
			return e.Encode(rows)
		}
		printRows(cmd.OutOrStdout(), rows)
		return nil
	}
	root.AddCommand(leases)
	program.Main(root)
}

// run serves DHCP requests and lease listings until ctx ends or either of them fails.
func run(ctx context.Context, c *Config, start program.Start) error {
	socket, err := listen(c.Device)
	if err != nil {
		return err
	}
	lists, err := listenForLists(c.Socket)
	if err != nil {
		return err
	}
	defer lists.Close()
	s := &Server{config: c}
	f, err := start(s, vnf.Config{Address: c.Address.Value, Device: c.Device, Port: c.Port, Socket: c.Hamgr})
	if err != nil {
		return err
	}
	defer f.Close()
	failed := make(chan error, 2)
	go func() { failed <- s.serveDevice(ctx, f, socket) }()
	go func() { failed <- s.serveLists(f, lists) }()
	select {
	case err := <-failed:
		return err
	case <-ctx.Done():
		return nil
	}
}
