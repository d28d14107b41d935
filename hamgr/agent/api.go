package agent

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/bufferqdisc"
	"github.com/hamgr/hamgr/bufferqdisc/input"
	"github.com/hamgr/hamgr/bufferqdisc/plug"
	"github.com/hamgr/hamgr/hamgr/agent/internal/pools"
	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/agent/primary"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/config"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/definition"
	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/hostnet"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/hamgr/domain/preflight"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/hamgr/finding"
	"github.com/hamgr/hamgr/hamgr/hosts"
	"github.com/hamgr/hamgr/hamgr/internal/history"
	"github.com/hamgr/hamgr/hamgr/internal/hostcheck"
	"github.com/hamgr/hamgr/hamgr/switches"
	"github.com/hamgr/hamgr/internal/shell"
	"github.com/hamgr/hamgr/qmp/colo"
)

// up waits until libvirt answers: a node that has just started serves its API before.
func (a *Agent) up(ctx context.Context) error {
	select {
	case <-a.ready:
		return nil
	case <-ctx.Done():
		return a.notStarted()
	}
}

// Domain describes a domain and tries what its QEMU can do, on a QEMU of its own. It waits
// until this host has seen to what the cluster had decided by index, where that is not 0:
// before, what runs may be a copy of a former time.
func (a *Agent) Domain(ctx context.Context, name string, index uint64) (apiv1.DomainInfo, error) {
	if err := a.up(ctx); err != nil {
		return apiv1.DomainInfo{}, err
	}
	if index > 0 && virt.PauseReason(name) != virt.PausedBySleep { // else its QEMU may stay in a session that is over until it is woken up
		if err := a.awaitSettled(ctx, name, index); err != nil {
			return apiv1.DomainInfo{}, err
		}
	}
	i, err := a.node.Libvirt.Lookup(ctx, name)
	if user := virt.SessionOwner(name); user != "" && errors.Is(err, virt.ErrNoDomain) {
		return apiv1.DomainInfo{}, apiv1.Failure(apiv1.CodeNotFound, "hamgr protects only guests of qemu:///system, which root sees in virsh list; define the guest there. As "+user+", virsh -c qemu:///session dumpxml "+shell.Arg(name)+" prints its definition",
			"%s is in the private libvirt session of the user %s", name, user)
	}
	if err != nil {
		return apiv1.DomainInfo{}, err
	}
	d := apiv1.DomainInfo{Name: i.Name, UUID: i.UUID, Running: i.State == "running" || a.atCheckpoint(i), State: i.State, MemoryBytes: i.MemoryBytes,
		Problems: preflight.ProtectionProblems(ctx, a.node.Libvirt, i), ForBoot: preflight.RestartProblems(ctx, a.node.Libvirt, i), SlowDevices: guestxml.SlowDevices(i.Domain), Cards: guestxml.Cards(i.Domain)}
	d.WhenResynced = &apiv1.OffProblems{Problems: guestxml.Problems(i.Domain), ForBoot: guestxml.BootProblems(i.Domain)}
	d.HugePages = preflight.HugePagesOf(i.Domain)
	if d.Origins = image.Origins(a.node.Libvirt, i); i.IsOff() {
		describeOff(i, &d)
	}
	if d.Differences, err = a.differences(ctx, i); err != nil {
		return d, err
	}
	if d.Running {
		disks, err := image.Disks(ctx, a.node.Libvirt, i)
		if err != nil {
			// A block job may have just replaced an image, and deleted the old one.
			if now, unknown := a.node.Libvirt.Inspect(ctx, name); unknown == nil && now.XML != i.XML {
				return a.Domain(ctx, name, index)
			}
			return d, err
		}
		pools.Name(ctx, a.node.Libvirt, disks, a.node.Cluster.State().OriginsOf(name))
		d.Disks, d.Pools = len(disks) > 0, pools.Sizes(slices.DeleteFunc(slices.Clone(disks), image.Disk.TakesOverlay))
		for _, disk := range disks {
			if disk.Shared != "" {
				d.SharedDisks = append(d.SharedDisks, fmt.Sprintf("%s (%s)", disk.Target, disk.Shared))
				d.OnlyCopied = d.OnlyCopied || !disk.TakesOverlay()
			}
		}
		if d.OwnNetworks, err = preflight.HostLocalNetworks(ctx, a.node.Libvirt, i); err != nil {
			return d, err
		}
		r, err := a.probes.probe(ctx, i.Emulator, i.KVM)
		if err != nil {
			return d, err
		}
		if !r.OK {
			d.Problems = append(d.Problems, r.Missing+"; "+r.Advice)
		}
		i.Domain, _ = image.Resolved(ctx, a.node.Libvirt, i.Domain) // After an error, only the paths are checked.
		d.Warnings = append(guestxml.Unheld(i.Domain), preflight.MissingFiles(ctx, i)...)
		d.Warnings = append(d.Warnings, image.SparseVolumeWarnings(disks)...)
		d.Warnings = append(d.Warnings, a.encryptionWarnings()...)
		settings, _ := preflight.UnsuitableSettings() // hamgr check has the error
		d.Warnings = append(d.Warnings, settings.Texts()...)
		spanning, _ := hostnet.SpanningTrees(ctx, i.NICs...) // The guest's status reports a port that cannot be read.
		for _, f := range spanning {
			d.Warnings = append(d.Warnings, a.node.Name+" "+f.String())
		}
	}
	g := apiv1.HostGuest{Domain: name, Node: a.node.Name, Snapshots: a.node.Libvirt.CountSnapshots(ctx, name)}
	if g.Snapshots > 0 {
		d.Warnings = append(d.Warnings, g.SnapshotWarning())
	}
	return d, nil
}

// atCheckpoint says that a guest which libvirt takes for paused stands still for a moment only. libvirt knows no reason for that.
func (a *Agent) atCheckpoint(i virt.Info) bool {
	return i.Running() && i.Reason == "" && slices.ContainsFunc(a.jobs(), func(j *primary.Job) bool { return j.Domain() == i.Name })
}

// Needs says what a guest that runs here needs of another host: all of its disks, or with overlays what is not on
// shared storage. Errors: virt.ErrNoDomain.
func (a *Agent) Needs(ctx context.Context, name string, copyShared bool) (apiv1.GuestNeeds, error) {
	if err := a.up(ctx); err != nil {
		return apiv1.GuestNeeds{}, err
	}
	i, err := a.node.Libvirt.Lookup(ctx, name)
	if err != nil {
		return apiv1.GuestNeeds{}, err
	}
	if !i.Running() && !i.Sleeps() { // nor is its QEMU's version known
		return apiv1.GuestNeeds{}, fmt.Errorf("%s is %s on %s", name, i.State, a.node.Name)
	}
	n, err := preflight.NeedsOf(ctx, a.node.Libvirt, i, copyShared)
	pools.Name(ctx, a.node.Libvirt, n.Disks, a.node.Cluster.State().OriginsOf(name))
	n.Host = a.node.Name
	return apiv1.GuestNeeds{Domain: i.Name, UUID: i.UUID, MemoryBytes: i.MemoryBytes, Needs: n}, err
}

// Definition is libvirt's XML of a domain of this host, fit to start it elsewhere, with its
// secrets. Errors: virt.ErrNoDomain.
func (a *Agent) Definition(ctx context.Context, name string) (string, error) {
	if err := a.up(ctx); err != nil {
		return "", err
	}
	i, err := a.node.Libvirt.Lookup(ctx, name)
	if err != nil {
		return "", err
	}
	return i.Definition()
}

// Guests are all of this host, also those that nobody protects. The managers know which these are.
func (a *Agent) Guests(ctx context.Context) ([]apiv1.HostGuest, error) {
	libvirt, err := a.connection(ctx)
	if err != nil {
		return nil, err
	}
	here, err := libvirt.Guests(ctx)
	for i := range here {
		here[i].Node = a.node.Name
	}
	return append([]apiv1.HostGuest{}, here...), err // an empty list is one, too
}

// Probe asks a service once, from this host.
func (a *Agent) Probe(ctx context.Context, q core.Probe) error {
	if q.Agent {
		if err := a.up(ctx); err != nil {
			return err
		}
	}
	return hosts.Refused(primary.ProbeFrom(a.node, strings.TrimPrefix(q.URL, core.AgentProbe+":"))(ctx, q))
}

// CanTake says why this host cannot take a guest; nil: it can.
func (a *Agent) CanTake(ctx context.Context, g apiv1.GuestNeeds) error {
	return hosts.Refused(a.misfit(ctx, g))
}

func (a *Agent) misfit(ctx context.Context, g apiv1.GuestNeeds) error {
	if err := a.up(ctx); err != nil {
		return err
	}
	if err := a.node.Releases.CheckReplica(g.UUID); err != nil {
		return err
	}
	if err := a.freeName(ctx, g); err != nil {
		return err
	}
	switch here, err := a.node.Libvirt.Inspect(ctx, g.Domain); {
	case errors.Is(err, virt.ErrNoDomain):
	case err != nil:
		return err
	case here.Running() && a.settled(g.Domain, 1): // else it is a copy that hamgr is about to end
		return fmt.Errorf("a domain named %s is already running on %s; shut it down", g.Domain, a.node.Name)
	case here.PID == 0:
		if err := definition.RecordLegacy(ctx, a.node.Libvirt, g.Domain, g.XML); err != nil {
			a.node.Log.Info("could not remove the definition of a guest that runs on another host", "domain", g.Domain, "err", err)
		}
	}
	list, err := preflight.CheckHost(ctx, a.node.Libvirt, g.Needs)
	if err == nil && len(g.Disks) > 0 {
		var disks finding.List
		disks, err = a.checkDiskSpace(ctx, g)
		list = append(list, disks...)
	}
	if err == nil && g.Boot {
		var found finding.List
		found, err = a.checkBootCapacity(ctx, g)
		list = append(list, found...)
	}
	if err == nil {
		err = list.Err()
	}
	if err == nil && !g.Boot && !a.holdsMemoryOf(g) {
		err = a.node.CheckGuestMemory(ctx, g.Needs, g.MemoryBytes)
	}
	if err == nil && !g.Boot {
		err = a.checkNewerQEMU(ctx, g)
	}
	if err != nil || !g.Try {
		return err
	}
	return a.replicas.Try(ctx, g)
}

// holdsMemoryOf reports whether this host has a complete replica of a guest's memory, which a new one would replace.
func (a *Agent) holdsMemoryOf(g apiv1.GuestNeeds) bool {
	p := a.agreed().Protections[g.Domain]
	return p.UUID == g.UUID && p.Backup == a.node.Name && p.Phase == core.Protected && p.Mode != core.ModeRestart
}

// checkBootCapacity checks that the guest could boot here now, together with all others from the same host.
func (a *Agent) checkBootCapacity(ctx context.Context, g apiv1.GuestNeeds) (finding.List, error) {
	free, err := node.FreeMemory()
	if err != nil {
		return nil, err
	}
	return preflight.CheckBootCapacity(ctx, a.node.Libvirt, g.Needs, a.replicas.BootedWith(g.Domain, g.Host), free)
}

// Differences are CanTake, and what a guest would lack on this host, or have otherwise, although it can take the guest.
func (a *Agent) Differences(ctx context.Context, g apiv1.GuestNeeds) ([]string, error) {
	if err := a.CanTake(ctx, g); err != nil {
		return nil, err
	}
	differences, err := preflight.Differences(ctx, a.node.Libvirt, g.Needs)
	return append(differences.Texts(), a.encryptionWarnings()...), err
}

// Failovers are those that have brought a guest to this host.
func (a *Agent) Failovers(name string) ([]apiv1.Failover, error) { return a.replicas.Failovers(name) }

// Stats are those of the protections whose primary is here, and what the replicas here take.
func (a *Agent) Stats() map[string]apiv1.Stats {
	out := a.replicas.Stats()
	for _, job := range a.jobs() {
		stats := job.Stats()
		stats.SyncLimit = a.node.Rates().SyncBandwidth
		out[job.Domain()] = stats
	}
	a.addQEMUVersions(out)
	return out
}

const kvmPath = "/dev/kvm"

// Check is the preflight of this node.
func (a *Agent) Check(ctx context.Context) []apiv1.CheckResult {
	var out []apiv1.CheckResult
	add := func(name string, err error, ok, advice string) {
		r := apiv1.CheckResult{Name: name, OK: err == nil, Detail: ok}
		if err != nil {
			r.Detail, r.Advice = err.Error(), advice
		}
		out = append(out, r)
	}
	wait, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	libvirt, err := a.connection(wait)
	var version uint32
	if err == nil {
		version, err = libvirt.Version(ctx)
	}
	if err == nil {
		out = append(out, hostcheck.Libvirt(version))
	} else {
		add("libvirt", err, "", "start libvirtd, or correct libvirt_uri"+config.InFile)
	}
	settings, err := preflight.UnsuitableSettings()
	if err != nil || len(settings) == 0 {
		add("settings", err, "libvirt's settings are compatible", "make the file readable for hamgr")
	}
	for _, s := range settings {
		out = append(out, apiv1.CheckResult{Name: "settings", OK: true, Detail: s.Message, Advice: s.Advice})
	}
	kvm := unix.Access(kvmPath, unix.R_OK|unix.W_OK) == nil
	out = append(out, hostcheck.Kernel(os.DirFS("/"), kvm)...)
	if kvm {
		for _, s := range preflight.SlowKernel() {
			out = append(out, apiv1.CheckResult{Name: "kernel", OK: true, Detail: s.Message, Advice: s.Advice})
		}
	}
	r := colo.Report{Advice: "install QEMU, and restart libvirtd"}
	emulator, err := findEmulator(ctx, libvirt, kvm)
	if err == nil {
		r, err = a.probes.probe(ctx, emulator, kvm)
	}
	out = append(out, hostcheck.QEMU(r, err, kvm))
	buffer := "plug: this kernel has sch_plug and ifb"
	if plug.Probe() != nil {
		buffer = "relay: using tun, because this kernel lacks sch_plug or ifb"
	}
	add("output buffer", unix.Access("/dev/net/tun", unix.R_OK|unix.W_OK), buffer,
		"run modprobe tun, and modprobe -a sch_plug ifb if they are available")
	add("input handler", input.Probe(), "incoming packets can be copied to a backup host",
		"run modprobe -a vxlan cls_bpf sch_ingress, or protect guests with --input=off")
	if a.node.EncryptInput {
		add("encryption", input.ProbeESP(), "packet copies can be encrypted (ESP)",
			hostcheck.ESPAdvice(os.DirFS("/"))+
				"; or, on a trusted network, on every host set encrypt_input: false"+config.InFile)
	}
	if len(a.node.Switches) > 0 {
		add("switches", a.node.Switches.Check(ctx, switches.Rules{}), "the switches can divide the flows of scale groups",
			"check the switches setting and the switch itself")
	}
	out = append(out, checkBridges(ctx)...)
	add("memory", a.node.CheckMemory(64<<20), "memory is available for replicas",
		"free some memory, and make sure that "+a.node.MemoryDir+" is on a tmpfs")
	add("disks", a.checkDisks(ctx), a.node.DiskDir+" can store replica disks", "set disk_dir"+config.InFile)
	return out
}

func (a *Agent) checkDisks(ctx context.Context) error {
	list, err := preflight.CheckDiskDir(ctx, a.node.DiskDir, "", []image.Disk{{}})
	return cmp.Or(err, list.Err())
}

// probeCache remembers what a QEMU binary could do, until the binary changes.
type probeCache struct {
	mu   sync.Mutex // one probe at a time
	seen map[string]colo.Report
}

func (c *probeCache) probe(ctx context.Context, emulator string, kvm bool) (colo.Report, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	st, err := os.Stat(emulator)
	if err != nil {
		return colo.Report{Missing: err.Error(), Advice: "install QEMU"}, nil
	}
	key := fmt.Sprint(emulator, kvm, st.ModTime(), st.Size())
	if r, ok := c.seen[key]; ok {
		return r, nil
	}
	r, err := colo.Probe(ctx, emulator, kvm)
	if err == nil && r.OK {
		if c.seen == nil {
			c.seen = map[string]colo.Report{}
		}
		c.seen[key] = r
	}
	return r, err
}

// Bridges are those of a guest that runs here. For some seconds they call the other hosts. Errors: virt.ErrNoDomain.
func (a *Agent) Bridges(ctx context.Context, name string) ([]apiv1.Bridge, error) {
	if err := a.up(ctx); err != nil {
		return nil, err
	}
	i, err := a.node.Libvirt.Inspect(ctx, name)
	if err != nil {
		return nil, err
	}
	nics, err := i.NamedNICs()
	if err != nil {
		return nil, err
	}
	return hostnet.Bridges(ctx, nics)
}

// CompareBridges says what a guest would have otherwise on this host's bridges.
func (a *Agent) CompareBridges(ctx context.Context, q apiv1.BridgeCheck) ([]string, error) {
	q.Bridges = slices.Clone(q.Bridges) // The caller may send the list to other hosts too.
	for i, b := range q.Bridges {
		if b.Network == "" {
			continue
		}
		libvirt, err := a.connection(ctx)
		if err == nil {
			q.Bridges[i].Local, err = preflight.BridgeOfNetwork(ctx, libvirt, b.Network)
		}
		if err != nil {
			return nil, err
		}
	}
	found, err := hostnet.CheckBridges(ctx, q)
	return found.Texts(), err
}

// checkBridges names the bridges on which this host drops packets. Somebody may want it so, and know which guests may not be there.
func checkBridges(ctx context.Context) (list []apiv1.CheckResult) {
	for _, b := range hostnet.GuestBridges() {
		if why, err := hostnet.Filters(ctx, b); err == nil && why != "" {
			what, advice, _ := strings.Cut(why, "; ")
			list = append(list, apiv1.CheckResult{Name: "bridge " + b, OK: true, Detail: what, Advice: advice})
		}
		spanning, _ := hostnet.SpanningTrees(ctx, hostnet.NIC{Bridge: b}) // The bridge has just been removed.
		for _, f := range spanning {
			list = append(list, apiv1.CheckResult{Name: "bridge " + b, OK: true, Detail: "this host " + f.Message, Advice: f.Advice})
		}
	}
	return list
}

// enoughEpochs tell how long a guest's pauses are. The first ones are longer.
const enoughEpochs = 50

// measure finds out, once in each step, what the guests cost whose primary is here.
func (a *Agent) measure() map[string]history.Sample {
	samples := map[string]history.Sample{}
	for _, job := range a.jobs() {
		if s, ok := job.Lately(); ok {
			samples[job.Domain()] = s
		}
	}
	return samples
}

// History is what this host has measured in the last hour, of one guest or of all together. A guest that has moved on is in it.
func (a *Agent) History(domain string) apiv1.History { return a.hour.Of(domain, time.Now()) }

// Sightings are what this host knows of guests, those that run here and those that it has
// had a part in. One that cannot be looked at is an error: nobody may take it for gone.
func (a *Agent) Sightings(ctx context.Context) ([]core.GuestReport, error) {
	if err := a.up(ctx); err != nil {
		return nil, err
	}
	names, err := a.node.Libvirt.Running(ctx)
	if err != nil {
		return nil, err
	}
	seen := []core.GuestReport{}
	known := a.node.Notes.List()
	for _, name := range names {
		x, err := a.sight(ctx, name)
		if errors.Is(err, virt.ErrNoDomain) {
			continue // it has ended meanwhile
		}
		if err != nil {
			return nil, fmt.Errorf("%s on %s: %w", name, a.node.Name, err)
		}
		if n := known[name]; n.UUID == x.Note.UUID {
			x.Note = n
			delete(known, name)
		}
		seen = append(seen, x)
	}
	for name, n := range known {
		seen = append(seen, core.GuestReport{Node: a.node.Name, Domain: name, Note: n})
	}
	slices.SortFunc(seen, func(x, y core.GuestReport) int { return cmp.Compare(x.Domain, y.Domain) })
	return seen, nil
}

func (a *Agent) sight(ctx context.Context, name string) (core.GuestReport, error) {
	info, err := a.node.Libvirt.Inspect(ctx, name)
	if err != nil {
		return core.GuestReport{}, err
	}
	marked, err := bufferqdisc.Left(node.Taps(info.NICs))
	return core.GuestReport{Node: a.node.Name, Domain: name, Running: true, Marked: marked, Note: core.Note{UUID: info.UUID}}, err
}

// NoteConnections keeps the TCP connections of a guest that this host may have to boot.
func (a *Agent) NoteConnections(_ context.Context, name string, list []apiv1.Connection) error {
	if p, protected := a.node.Cluster.State().Protections[name]; protected && p.Primary != a.node.Name {
		a.node.PutConnections(p.UUID, list)
	}
	return nil
}

// PreparePorts prepares the network for a takeover of a guest, and describes a port of its replica that is blocked.
func (a *Agent) PreparePorts(ctx context.Context, name string, generation uint64, used []apiv1.SourceAddress) (string, error) {
	return a.replicas.PreparePorts(ctx, name, generation, used)
}
