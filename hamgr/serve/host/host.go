// Package host adds to a node what only hosts have: libvirt, the agent, and the measurement of free memory.
package host

import (
	"context"
	"errors"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/hamgr/hamgr/detector"
	"github.com/hamgr/hamgr/hamgr/agent"
	"github.com/hamgr/hamgr/hamgr/agent/diskstore"
	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/agent/trace"
	"github.com/hamgr/hamgr/hamgr/cluster"
	"github.com/hamgr/hamgr/hamgr/config"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/hamgr/function/programs"
	"github.com/hamgr/hamgr/hamgr/health/guestnet"
	"github.com/hamgr/hamgr/hamgr/hosts"
	"github.com/hamgr/hamgr/hamgr/scale/members"
	"github.com/hamgr/hamgr/hamgr/serve"
	"github.com/hamgr/hamgr/hamgr/switches"
	"github.com/hamgr/hamgr/internal/wait"
)

// libvirtTimeout limits the wait for libvirt at startup.
const libvirtTimeout = 2 * time.Minute

// joinTimeout is how long guests wait for the cluster when the daemon starts. It allows for a power failure of all
// hosts, after which they boot at different speeds.
const joinTimeout = 30 * time.Second

// syncLimitInterval is how soon initial syncs slow down after they have moved to the second network.
const syncLimitInterval = 250 * time.Millisecond

func run(ctx context.Context, cfg config.Config, version string, started chan<- stoppable) error {
	log := serve.Log(cfg)
	traceLog, err := trace.Open(cfg.Trace, cfg.Node, log)
	if err != nil {
		return err
	}
	defer traceLog.Close()
	return serve.Run(ctx, cfg, version, &host{cfg: cfg, log: log, trace: traceLog, started: started})
}

// host implements serve.Role.
type host struct {
	cfg        config.Config
	log        *slog.Logger
	trace      *trace.Log
	memoryFree atomic.Uint64                      // see watchMemory
	hugePages  atomic.Pointer[detector.HugePages] // see watchMemory
	releases   *node.Releases
	started    chan<- stoppable // receives one value from Start
}

// Register implements serve.Role. It tells the cluster the highest generation (failover number) that this host has
// recorded for any guest. The host registers even if disk_dir is unreadable, because its guests depend on the daemon.
func (h *host) Register(c *cluster.Config) {
	stored, listErr := diskstore.Store{Dir: h.cfg.DiskDir}.HighestGeneration()
	recorded, recordErr := image.RecordedGeneration(h.cfg.DiskDir)
	if err := errors.Join(listErr, recordErr); err != nil {
		h.log.Error("cannot tell the cluster about all disks in disk_dir; repair it and restart hamgr", "err", err)
	}
	c.Noted = max(node.Noted(h.cfg.RunDir, h.log), stored, recorded)
}

// Start implements serve.Role. It starts the agent, which manages this host's guests, together with the components for
// scale groups and network functions. It returns the handlers for requests to this host.
func (h *host) Start(n *serve.Node, runTask serve.Parts) (hosts.Host, error) {
	var allSwitches switches.All
	for _, c := range h.cfg.Switches {
		s, err := c.Open()
		if err != nil {
			return hosts.Host{}, err
		}
		allSwitches = append(allSwitches, s)
	}

	localNode := node.New(node.Config{
		Name: h.cfg.Node, Port: uint16(h.cfg.Port), Endpoint: n.Endpoint, Host: n.Host, Lease: n.Lease,
		MemoryDir: h.cfg.MemoryDir, DiskDir: h.cfg.DiskDir, RunDir: h.cfg.RunDir, DataDir: h.cfg.DataDir,
		Log: h.log, Trace: h.trace, Switches: allSwitches, Releases: h.releases,
		VerifyInterval: h.cfg.VerifyInterval, VerifyRate: h.cfg.VerifyMiB << 20, DeltaCache: h.cfg.DeltaCacheMiB << 20,
		SyncBandwidth: h.cfg.SyncMiB << 20, QuietEpoch: h.cfg.QuietEpoch, Patience: h.cfg.Heartbeat.Timeout,
		EncryptInput: h.cfg.EncryptInput, ClusterID: n.Endpoint.Identity.ClusterID(),
		Health: &n.Health, StayOnFailedParts: !h.cfg.LeaveFailedParts, ReportProblem: n.ReportProblem,
		MayGiveUpReplica: n.MayGiveUpReplica,
	}, n)

	localNode.SetAccepted(h.cfg.Accept)
	n.OnReload(func(c config.Config) {
		localNode.SetAccepted(c.Accept)
		localNode.SetRates(node.Rates{
			SyncBandwidth: c.SyncMiB << 20, VerifyInterval: c.VerifyInterval, VerifyRate: c.VerifyMiB << 20,
		})
	})

	runTask("sync limit", func(ctx context.Context) error {
		for n.Network.Detour != nil && wait.Sleep(ctx, syncLimitInterval) == nil {
			localNode.SyncBudget.SetLinkLimit(n.Network.SyncLimit())
		}
		return nil
	})

	hostAgent, scaleMembers := agent.New(localNode), members.New(localNode)
	functions := programs.New(localNode, agentRequests(hostAgent))
	hostAgent.Restores = scaleMembers.Restoring
	networks := guestnet.New(guestnet.Config{
		Node: h.cfg.Node, State: n.State, Host: n.Host, Health: &n.Health, Log: h.log,
	})
	localNode.Networks = networks.Findings
	runTask("agent", func(ctx context.Context) error {
		connectCtx, cancel := context.WithTimeout(ctx, libvirtTimeout)
		defer cancel()
		libvirt, err := virt.Open(connectCtx, h.cfg.LibvirtURI)
		if err != nil {
			return err
		}

		libvirt.Images, libvirt.Log = virt.Images{Own: h.cfg.DiskDir, Shared: h.cfg.SharedStorage}, h.log
		hostAgent.Connect(libvirt)
		// Resume the guests that an earlier process has left paused. That must not wait for the cluster.
		agent.Rescue(ctx, libvirt, h.log)
		runTask("timelines", func(ctx context.Context) error {
			agent.WatchTimelines(ctx, localNode, libvirt)
			return nil
		})

		if err := h.join(ctx, n, libvirt); err != nil {
			return err
		}
		runTask("guest networks", func(ctx context.Context) error {
			networks.Run(ctx, libvirtNetworks{libvirt})
			return nil
		})
		scaleMembers.Begin(libvirt)
		return hostAgent.Run(ctx, libvirt, scaleMembers.Run, functions.Run)
	})

	h.started <- startedDaemon{hostAgent, n}
	n.Check(hostAgent.Responds) // systemd's watchdog restarts the daemon if this call hangs
	return allRequests(hostAgent, functions, scaleMembers, n.Network, networks), nil
}

// join waits until this host has registered with the cluster. After joinTimeout, it releases the guests that cannot be
// running on another host, and then continues to wait.
func (h *host) join(ctx context.Context, n *serve.Node, libvirt *virt.Host) error {
	joinCtx, cancel := context.WithTimeout(ctx, joinTimeout)
	defer cancel()
	err := n.Join(joinCtx)
	if err == nil || joinCtx.Err() == nil || ctx.Err() != nil {
		return err
	}
	if waiting := agent.ReleaseSure(ctx, libvirt, h.cfg.DataDir, h.log); len(waiting) > 0 {
		const problem = "this host cannot reach the cluster, and its protected guests are waiting; "
		h.log.Warn(problem+agent.ReleaseAdvice(waiting), "err", err)
	}
	return n.Join(ctx)
}
