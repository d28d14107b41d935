// Command hamgr-nat translates addresses, and keeps its mappings on two hosts. It shows how a network function is written with package vnf.
//
//	inside -> routes -> TUN device -> NAT.Packet -> the other host has the mapping -> TUN device -> routes -> outside
//
// One goroutine reads packets, and another frees the ports of silent flows.
package main

import (
	"context"
	"os"
	"time"

	"github.com/hamgr/hamgr/cmd/hamgr-nat/nat"
	"github.com/hamgr/hamgr/cmd/internal/program"
	"github.com/hamgr/hamgr/hamgr/vnf"
)

// release is set by the linker.
var release = "development"

func main() {
	var c *Config
	path := defaultConfig
	load := func() (err error) {
		c, err = loadConfig(path)
		return err
	}
	program.Main(program.New("hamgr-nat", "A NAT gateway whose mappings survive a host failure", release, &path, load,
		func(ctx context.Context) error { return run(ctx, c, program.Join(c.Name)) }))
}

// run serves until the context ends, or something fails.
func run(ctx context.Context, c *Config, start program.Start) error {
	device, err := openTUN(c.TUN)
	if err != nil {
		return err
	}
	defer device.Close()
	defer unroute(c)
	if err := route(c); err != nil {
		return err
	}
	n := &nat.NAT{Outside: c.Outside.Value.As4()}
	for _, net := range c.Inside {
		n.Inside = append(n.Inside, net.Value)
	}
	f, err := start(n, vnf.Config{Mode: c.Mode, Out: device, Address: c.Address.Value, Device: c.Device, Port: c.Port, Socket: c.Hamgr})
	if err != nil {
		return err
	}
	defer f.Close()
	go expire(ctx, n, f)
	failed := make(chan error, 1)
	go func() { failed <- read(device, f) }()
	select {
	case err := <-failed:
		return err
	case <-ctx.Done():
		return nil
	}
}

// expire frees the ports of silent flows, until the function is closed.
func expire(ctx context.Context, n *nat.NAT, f *vnf.Function) {
	for tick := time.NewTicker(10 * time.Second); ; {
		select {
		case <-tick.C:
			_ = f.Do(n.Expire) // only the host that serves can do it
		case <-ctx.Done():
			return
		}
	}
}

func read(device *os.File, f *vnf.Function) error {
	for b := make([]byte, 1<<16); ; {
		n, err := device.Read(b)
		if err != nil {
			return err
		}
		f.Handle(b[:n])
	}
}
