package status

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/http/httptest"
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/beevik/etree"

	"github.com/hamgr/hamgr/hamgr/api"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/apiv1/finding"
	"github.com/hamgr/hamgr/hamgr/cluster"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/hosts"
	"github.com/hamgr/hamgr/hamgr/hosts/hoststest"
	"github.com/hamgr/hamgr/hamgr/identity"
	"github.com/hamgr/hamgr/hamgr/transport"
	"github.com/hamgr/hamgr/internal/guestdifferences"
	"github.com/hamgr/hamgr/test/check"
)

const (
	sampleSilence = 2 * time.Minute // of the dead hosts
	sampleMemory  = 2 << 30
	sampleUUID    = "6f1c2a9e-8d4b-4c57-9a31-0b7e5d2c4f1"
	sampleXML     = `<domain type="kvm"><devices><channel><target name="org.qemu.guest_agent.0"/></channel></devices></domain>`
)

// sampleHost is one of the five hosts behind the manual's samples. Its API and its connections are real. It simulates
// the agent, and has a state that never changes, in which h1 leads.
type sampleHost struct {
	api.Cluster // nil, because the commands only read

	name  string
	state core.State
	dead  []string
}

// startSampleCluster starts the hosts that are not dead, and returns the URL of h1.
func startSampleCluster(t *testing.T, dead []string) (url string) {
	state := sampleState(t)
	authority, err := identity.NewAuthority("hamgr")
	check.Must(t, err)
	port := 0 // The first host chooses the port for all of them.
	for _, name := range state.Hosts() {
		if slices.Contains(dead, name) {
			continue
		}
		addr := state.Nodes[name].Addr
		who, err := authority.Identity(name, netip.MustParseAddr(addr))
		check.Must(t, err)
		endpoint := &transport.Endpoint{Addr: addr, Port: port, Identity: who}
		listener, err := endpoint.Listen(transport.API)
		check.Must(t, err)
		port = listener.Addr().(*net.TCPAddr).Port
		endpoint.Port = port

		h := &sampleHost{name: name, state: state, dead: dead}
		handler := (&api.Server{
			Node: name, Cluster: h, Host: hoststest.Local(h), Network: h, Endpoint: endpoint, View: h.view,
			Liveness: h.liveness, Candidates: cluster.NewCandidates(hosts.At(func(n core.Node) hosts.Host {
				return hoststest.Local(&sampleHost{name: n.Name, state: state})
			})),
		}).Handler()
		peers := api.NewHTTPServer(handler, slog.New(slog.DiscardHandler))
		go func() { _ = peers.Serve(listener) }()
		t.Cleanup(func() { _ = peers.Close() })
		if name == "h1" {
			local := httptest.NewServer(handler)
			t.Cleanup(local.Close)
			url = local.URL
		}
	}
	return url
}

func sampleState(t *testing.T) (s core.State) {
	at := time.Now().Add(-3*time.Hour - 24*time.Second)
	apply := func(c core.Command) {
		c.Time = at
		check.Must(t, core.Apply(&s, s.Index+1, c))
	}
	managers := map[string]string{}
	for i := 1; i <= 5; i++ {
		name, addr := fmt.Sprint("h", i), fmt.Sprint("127.0.137.", i)
		managers[name] = addr
		apply(core.Command{Kind: core.RegisterNode, Node: &core.Node{Name: name, ID: name, Addr: addr, RunID: core.NewRunID(name)}})
	}
	core.SetManagers(&s, s.Index+1, managers)

	for i, g := range [][3]string{{"db1", "h1", "h2"}, {"mail1", "h2", "h3"}, {"web1", "h4", "h5"}} {
		p := core.Protection{Order: core.Order{
			Domain: g[0], UUID: fmt.Sprint(sampleUUID, i), Mode: core.Buffer, Epoch: core.DefaultEpoch, MaxPause: apiv1.DefaultMaxPause,
			Memory: sampleMemory, Disks: true, Input: true,
		}}
		p.Primary, p.Backup, p.Origins = g[1], g[2], map[string]core.Origin{"vda": {Path: sampleImage(g[0])}}
		apply(core.Command{Kind: core.Protect, Domain: p.Domain, Protection: &p, Cause: "asked by root on h1"})
		at = at.Add(8 * time.Second)
		apply(core.Command{Kind: core.Synced, Domain: p.Domain, Generation: 1})
	}
	return s
}

func sampleImage(guest string) string { return "/var/lib/libvirt/images/" + guest + ".qcow2" }

func (h *sampleHost) State() core.State                               { return h.state }
func (h *sampleHost) LatestState(context.Context) (core.State, error) { return h.state, nil }
func (h *sampleHost) Watch() (<-chan struct{}, func())                { return nil, func() {} }
func (h *sampleHost) IsLeader() bool                                  { return h.name == "h1" }
func (h *sampleHost) Leader() (name, addr string)                     { return "h1", h.state.Nodes["h1"].Addr }
func (*sampleHost) Faults() []core.Unfit                              { return nil }
func (*sampleHost) Check(context.Context) []apiv1.CheckResult         { return nil }

func (h *sampleHost) silence(host string) time.Duration {
	if slices.Contains(h.dead, host) {
		return sampleSilence
	}
	return 0
}

func (h *sampleHost) view() core.View {
	isDead := func(host string) bool { return h.silence(host) > 0 }
	return core.View{
		Now: time.Now(), Self: h.name, HostSilence: h.silence, LeaseExpired: isDead,
		Alive: slices.DeleteFunc(h.state.Hosts(), isDead),
		Dead:  func(host string) (bool, string) { return isDead(host), "no heartbeat from " + host },
		Unfit: func(core.Protection, string) (string, bool) { return "", true },
	}
}

func (h *sampleHost) liveness() map[string]api.NodeLiveness {
	live := map[string]api.NodeLiveness{}
	for _, host := range h.state.Hosts() {
		live[host] = api.NodeLiveness{State: "alive", LastHeard: time.Now()}
	}
	for _, host := range h.dead {
		live[host] = api.NodeLiveness{State: "silent", LastHeard: time.Now().Add(-sampleSilence)}
	}
	return live
}

func (*sampleHost) Assess(context.Context, apiv1.GuestNeeds) (finding.List, error) { return nil, nil }

func (*sampleHost) Bridges(context.Context, string) ([]apiv1.Bridge, error) { return nil, nil }

func (*sampleHost) Needs(_ context.Context, name string, _ bool) (apiv1.GuestNeeds, error) {
	return apiv1.GuestNeeds{Domain: name, MemoryBytes: sampleMemory}, nil
}

func (*sampleHost) Places(context.Context, string, string, []apiv1.Disk) ([]apiv1.DiskPlace, error) {
	return []apiv1.DiskPlace{{Target: "vda", Dir: "/var/lib/hamgr/disks"}}, nil
}

// Domain describes the protected guests, and web2, which runs on h1 without protection.
func (h *sampleHost) Domain(_ context.Context, name string, _ uint64) (apiv1.DomainInfo, error) {
	if h.state.Protections[name].Primary != h.name && (name != "web2" || h.name != "h1") {
		return apiv1.DomainInfo{}, apiv1.ErrNoDomain
	}
	info := apiv1.DomainInfo{
		Name: name, UUID: sampleUUID + "f", Running: true, State: "running", MemoryBytes: sampleMemory, Disks: true,
		SlowDevices: []core.SlowDevice{}, Origins: map[string]core.Origin{"vda": {Path: sampleImage(name), Format: "qcow2"}},
		Pools: map[string]uint64{"": 3 << 30},
	}
	xml := etree.NewDocument()
	err := xml.ReadFromString(sampleXML)
	for _, d := range guestdifferences.Of(guestdifferences.Guest{Domain: xml.Root(), SteadyClock: true}) {
		info.Differences = append(info.Differences,
			apiv1.Difference{Code: d.Code, Modes: d.Modes, Effect: d.Effect, Advice: d.Advice, Warning: d.Warning})
	}
	return info, err
}

func (*sampleHost) MeasureLoad(_ context.Context, _, backup string) (apiv1.Load, error) {
	return apiv1.Load{
		MemoryBytes: sampleMemory, VCPUs: 2, DirtyRate: new(uint64(12 << 20)),
		Backup: backup, LinkRate: 1100 << 20, RoundTrip: 200 * time.Microsecond,
	}, nil
}

func (h *sampleHost) Disks(_ context.Context, name string, _ *apiv1.DisksRequest) (apiv1.GuestDisks, error) {
	disks := []apiv1.DiskFile{{Target: "vda", Newest: sampleImage(name), Format: "qcow2"}}
	return apiv1.GuestDisks{Domain: name, Node: h.name, Running: true, Disks: disks}, nil
}

func (h *sampleHost) DiskCopies(_ context.Context, name string) (list []apiv1.DiskCopy, _ error) {
	p := h.state.Protections[name]
	for _, known := range p.DiskCopies() {
		c := apiv1.DiskCopy{DiskCopy: known, Bytes: 3 << 30}
		switch {
		case c.Host != h.name:
			continue
		case c.Role == core.RolePrimary:
			c.Running, c.Files = true, []string{sampleImage(name)}
		default:
			c.Position.Epoch, c.Written, c.Dir = 215040, time.Now(), "/var/lib/hamgr/disks/"+name+"."+p.UUID+"/1"
		}
		list = append(list, c)
	}
	return list, nil
}

func (h *sampleHost) Stats() map[string]apiv1.Stats {
	stats := map[string]apiv1.Stats{}
	for name, p := range h.state.Protections {
		if p.Backup == h.name {
			stats[name] = apiv1.Stats{ReplicaDisk: 3 << 30}
		} else if p.Primary == h.name {
			stats[name] = apiv1.Stats{
				Epochs: 215040, PauseP50: 3.1, PauseP99: 6.8, Stood: 6.2, Lost: 1.4, CommitP50: 1.6, CommitP99: 4.2,
				Steps: apiv1.CheckpointSteps{
					Batching: &apiv1.StepStats{P50: 2.3, P99: 21.5},
					Stopping: &apiv1.StepStats{P50: 0.7, P99: 2.9},
					Saving:   &apiv1.StepStats{P50: 2.4, P99: 4.4},
				},
				OutputP50: 7.1, OutputP99: 27.9, DirtyP50: 140, Pages: 1000, ZeroPages: 20, BytesSent: 21 << 30, Rate: 2 << 20,
				Backend: "plug", Held: 2, Released: 884210, InputCopied: 912044, InputKept: 3,
				ClockKept: true, ClockBehind: 1, InvariantTSC: true,
				Resync: &apiv1.Resync{Method: apiv1.ResyncFull, Cause: p.Backup + " had no copy of the disks"},
			}
		}
	}
	return stats
}
