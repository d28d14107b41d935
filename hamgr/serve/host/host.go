// Package host is the part of a node that is for guests: libvirt, the agent, and how much memory is free for replicas.
package host

import (
	"context"
	"log/slog"
	"math"
	"sync/atomic"
	"time"

	"github.com/hamgr/hamgr/bufferqdisc/input"
	"github.com/hamgr/hamgr/detector"
	"github.com/hamgr/hamgr/hamgr/agent"
	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/api"
	"github.com/hamgr/hamgr/hamgr/cluster"
	"github.com/hamgr/hamgr/hamgr/config"
	"github.com/hamgr/hamgr/hamgr/domain"
	"github.com/hamgr/hamgr/hamgr/domain/preflight"
	"github.com/hamgr/hamgr/hamgr/function/programs"
	"github.com/hamgr/hamgr/hamgr/hosts"
	"github.com/hamgr/hamgr/hamgr/scale/members"
	"github.com/hamgr/hamgr/hamgr/serve"
	"github.com/hamgr/hamgr/hamgr/switches"
	"github.com/hamgr/hamgr/hamgr/trace"
	"github.com/hamgr/hamgr/internal/wait"
)

// libvirtWait bounds the wait for libvirt at the start.
const libvirtWait = 2 * time.Minute

// joinWait is for how long guests wait for the cluster when hamgr starts. All hosts may have had no power, and each takes its time.
const joinWait = 30 * time.Second

// Run is serve.Run for a host.
func Run(ctx context.Context, cfg config.Config, version string) error {
	log := serve.Log(cfg)
	moments, err := trace.Open(cfg.Trace, cfg.Node, log)
	if err != nil {
		return err
	}
	defer moments.Close()
	return serve.Run(ctx, cfg, version, &host{cfg: cfg, log: log, trace: moments})
}

// host is a serve.Role.
type host struct {
	cfg        config.Config
	log        *slog.Logger
	trace      *trace.Log
	memoryFree atomic.Uint64                      // see watchMemory
	hugePages  atomic.Pointer[detector.HugePages] // likewise
	releases   *node.Releases
}

func (h *host) Register(c *cluster.Config) { c.Noted = node.Noted(h.cfg.RunDir, h.log) }

func (h *host) Watch(d *detector.Config, part serve.Parts) {
	h.memoryFree.Store(math.MaxUint64) // until it is measured
	d.MemoryFree, d.Control = h.memoryFree.Load, input.TakeESP
	h.hugePages.Store(&detector.HugePages{})
	d.HugePagesFree = func() detector.HugePages { return *h.hugePages.Load() }
	h.announceReleases(d)
	part("memory", h.watchMemory)
}

func (h *host) Start(n *serve.Node, part serve.Parts) (api.Agent, error) {
	var between switches.All
	for _, c := range h.cfg.Switches {
		one, err := c.Open()
		if err != nil {
			return nil, err
		}
		between = append(between, one)
	}
	here := node.New(node.Config{
		Name: h.cfg.Node, Endpoint: n.Endpoint, MemoryDir: h.cfg.MemoryDir, DiskDir: h.cfg.DiskDir, RunDir: h.cfg.RunDir, DataDir: h.cfg.DataDir, Log: h.log, Trace: h.trace,
		Host: n.Host, Switches: between, Releases: h.releases,
		VerifyInterval: h.cfg.VerifyInterval, VerifyRate: h.cfg.VerifyMiB << 20, DeltaCache: h.cfg.DeltaCacheMiB << 20,
		Lease: n.Lease, SyncBandwidth: h.cfg.SyncMiB << 20, QuietEpoch: h.cfg.QuietEpoch, Patience: h.cfg.Heartbeat.Timeout, Port: uint16(h.cfg.Port), EncryptInput: h.cfg.EncryptInput,
	}, n)
	a, scaled := agent.New(here), members.New(here)
	functions := programs.New(here, a)
	a.Restores = scaled.Restoring
	part("agent", func(ctx context.Context) error {
		wait, cancel := context.WithTimeout(ctx, libvirtWait)
		defer cancel()
		libvirt, err := domain.Open(wait, h.cfg.LibvirtURI)
		if err != nil {
			return err
		}
		libvirt.Images, libvirt.Log = domain.Images{Own: h.cfg.DiskDir, Shared: h.cfg.SharedStorage}, h.log
		a.Connect(libvirt)
		agent.Rescue(ctx, libvirt, h.log)
		part("timelines", func(ctx context.Context) error { agent.WatchTimelines(ctx, here, libvirt); return nil })
		if err := h.join(ctx, n, libvirt); err != nil {
			return err
		}
		scaled.Begin(libvirt)
		return a.Run(ctx, libvirt, scaled.Run, functions.Run)
	})
	n.Check(a.Responds)
	return struct {
		*programs.Functions // and by them the agent
		*members.Members
		hosts.Network
	}{functions, scaled, n.Network}, nil
}

// join returns once the cluster knows this host. Its guests do not wait for that for long, as far as they surely run nowhere else.
func (h *host) join(ctx context.Context, n *serve.Node, libvirt *domain.Host) error {
	soon, cancel := context.WithTimeout(ctx, joinWait)
	defer cancel()
	err := n.Join(soon)
	if err == nil || soon.Err() == nil || ctx.Err() != nil {
		return err
	}
	if waiting := agent.ReleaseSure(ctx, libvirt, h.cfg.DataDir, h.log); len(waiting) > 0 {
		h.log.Warn("this host cannot reach the cluster, and its protected guests are waiting; "+agent.ReleaseAdvice(waiting), "err", err)
	}
	return n.Join(ctx)
}

// watchMemory measures once a second how much memory this host can give to replicas. Heartbeats
// take the figure from there, as they must not wait. Where it cannot be measured the host counts as
// free: its agent checks again before it takes a replica.
func (h *host) watchMemory(ctx context.Context) error {
	for {
		free, err := node.FreeMemory()
		if err != nil {
			free = math.MaxUint64
		}
		h.memoryFree.Store(free)
		h.hugePages.Store(new(detector.HugePages(preflight.FreeHugePages())))
		if wait.For(ctx, time.Second) != nil {
			return nil
		}
	}
}
