package agent

import (
	"cmp"
	"context"
	"os"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/bufferqdisc/input"
	"github.com/hamgr/hamgr/bufferqdisc/plug"
	"github.com/hamgr/hamgr/hamgr/agent/internal/hostcheck"
	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/config"
	"github.com/hamgr/hamgr/hamgr/domain/hostnet"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/hamgr/domain/preflight"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/hamgr/switches"
	"github.com/hamgr/hamgr/qmp/colo"
)

// Preflight runs the checks of Agent.Check on a host that has no daemon and no cluster. It does not touch any guest.
func Preflight(ctx context.Context, c node.Config, libvirt *virt.Host) []apiv1.CheckResult {
	a := &Agent{node: &node.Node{Config: c, Libvirt: libvirt}, ready: make(chan struct{})}
	close(a.ready)
	return a.Check(ctx)
}

const kvmPath = "/dev/kvm"

// Check checks that this host meets hamgr's requirements.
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

// checkBridges warns about the bridges that drop or delay packets. Neither fails the check, because it may be intended.
func checkBridges(ctx context.Context) (list []apiv1.CheckResult) {
	for _, b := range hostnet.GuestBridges() {
		filters, _ := hostnet.CheckFilters(ctx, b) // A bridge that cannot be tested gets no warning.
		for _, f := range filters {
			list = append(list, apiv1.CheckResult{Name: "bridge " + b, OK: true, Detail: f.Message, Advice: f.Advice})
		}
		spanning, _ := hostnet.SpanningTrees(ctx, hostnet.NIC{Bridge: b}) // The bridge has just been removed.
		for _, f := range spanning {
			list = append(list, apiv1.CheckResult{Name: "bridge " + b, OK: true, Detail: "this host " + f.Message, Advice: f.Advice})
		}
	}
	return list
}
