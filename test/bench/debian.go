package main

import (
	"context"
	"fmt"
	"net"
	"slices"
	"time"

	"github.com/hamgr/hamgr/test/bench/internal/load"
	"github.com/hamgr/hamgr/test/lab"
	"github.com/hamgr/hamgr/test/netspace"
	"github.com/hamgr/hamgr/test/testbed"
)

// Options.Programs must list these packages for startTunedDebian and startWorkload.
const (
	tuneTool     = "test/bench/internal/kvmtune"
	workloadTool = "test/bench/workload"
)

// awaitDebian waits for the guest's boot. Polling the database slows it less than SSH logins do.
const awaitDebian = "until ping -q -c 1 -W 2 " + lab.DebianIP + " >/dev/null && " +
	"pg_isready -q -t 30 -U postgres -h " + lab.DebianIP + "; do sleep 2; done"

// tuneAsKVM returns a command that applies tuneTool to a guest's definition.
func tuneAsKVM(guest string) string {
	return "virsh -q dumpxml --inactive --security-info " + guest + " | /opt/hamgr/bin/kvmtune >/tmp/tuned.xml && " +
		"virsh -q define /tmp/tuned.xml"
}

// startTunedDebian boots the Debian guest on h1, with the tuning that hamgr tune gives a KVM guest. The scripts run on
// h1 before the tuning.
func (r *run) startTunedDebian(ctx context.Context, bed *testbed.Bed, scripts ...string) error {
	tune := tuneAsKVM("debian") + " && virsh -q destroy debian && virsh -q start debian"
	r.say("booting a Debian guest with the tuning for KVM")
	say := func(what string) { r.say("%s", what) }
	return bed.StartDebian(ctx, say, slices.Concat(scripts, []string{tune, awaitDebian})...)
}

// startWorkload starts test/bench/workload in the Debian guest, and returns a client for it on the client host.
func startWorkload(ctx context.Context, bed *testbed.Bed, each time.Duration) (load.Client, error) {
	host := bed.Host("client")
	// A guest that is still booting on a busy machine may be too slow for an SSH login.
	install := "for try in 1 2 3 4 5; do " + bed.CopyToDebian("/opt/hamgr/bin/workload", "/root/workload") +
		" && exit; done"
	if _, err := host.Exec(ctx, "sh", "-c", install); err != nil {
		return load.Client{}, err
	}
	_, err := bed.InDebian(ctx, fmt.Sprintf("systemctl start nginx && systemd-run /root/workload && "+
		"timeout 60 sh -c 'until ss -ltn | grep -q :%s; do sleep 0.5; done'", load.Port))
	return workloadClient(bed, lab.DebianIP, each), err
}

func workloadClient(bed *testbed.Bed, address string, each time.Duration) load.Client {
	dialer := func(network string) func(context.Context, string) (net.Conn, error) {
		return func(ctx context.Context, port string) (net.Conn, error) {
			return netspace.Dial(ctx, bed.Host("client").Pid(), network, net.JoinHostPort(address, port))
		}
	}
	return load.Client{Duration: each, Dial: dialer("tcp"), DialUDP: dialer("udp")}
}
