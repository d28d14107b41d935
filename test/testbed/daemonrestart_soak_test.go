//go:build soak

package testbed

import (
	"slices"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/internal/availability"
	"github.com/hamgr/hamgr/test/lab"
)

// TestDaemonRestarts restarts hamgr on each host and on all at once, alone and together with libvirt. The guest keeps
// responding, and its replica returns to the same host, which receives only the changed blocks.
func TestDaemonRestarts(t *testing.T) {
	for _, mode := range []core.Mode{core.Buffer, core.ModeRestart} {
		t.Run(string(mode), func(t *testing.T) {
			b := startWithData(t, Options{Hosts: 3, Kind: lab.Stock})
			until(t, b, func() error {
				_, err := b.Disk(t.Context(), "/disk?writes_per_s=10")
				return err
			})
			c := protect(t, b, "--mode", string(mode))
			p := protectedNow(t, b)
			backup, third := p.Backup, map[string]string{"h2": "h3", "h3": "h2"}[p.Backup]
			const readPID = "cat /run/libvirt/qemu/g1.pid"
			pid, first := saidOn(t, b, "h1", readPID), p.Generation

			// systemd usually stops hamgr first if it gets both requests at once.
			const libvirtFirst = "systemctl stop libvirtd 'libvirtd*.socket'; systemctl restart hamgr libvirtd"
			for _, step := range []struct {
				script string
				hosts  []string
			}{
				{"systemctl restart hamgr", []string{third}},
				{"systemctl restart hamgr", []string{"h1"}},
				{"systemctl restart hamgr", []string{backup}},
				{libvirtFirst, []string{"h1"}},
				{libvirtFirst, []string{backup}},
				{"systemctl restart libvirtd hamgr", b.hosts},
			} {
				began := time.Now()
				runTogether(t, b, step.hosts, step.script)
				took := time.Since(began)
				must(t, b.WaitNodes(t.Context(), 3))
				if !slices.Equal(step.hosts, []string{third}) {
					p = wantResync(t, b, p.Generation, backup, "bitmap")
				}
				must(t, c.More(t.Context(), 10))
				gap := LongestGap(c.Samples(), began, time.Now())
				t.Logf("%s on %v took %v, and the longest gap was %v", step.script, step.hosts, took, gap)
				if limit := availability.For(mode, availability.DaemonRestarts).Silence; gap > limit {
					t.Errorf("got a gap of %v, want at most %v", gap, limit)
				}
			}

			t.Log("the replica also returns after a crash")
			for _, host := range []string{"h1", backup} {
				onHost(t, b, host, "systemctl kill --signal=KILL hamgr")
				p = wantResync(t, b, p.Generation, backup, "bitmap")
			}
			for _, e := range b.since(t) {
				if e.Kind == core.Assign && e.Generation > first && e.Target != backup {
					t.Errorf("a full copy to %s began in generation %d", e.Target, e.Generation)
				}
			}
			if now := saidOn(t, b, "h1", readPID); now != pid {
				t.Errorf("got the QEMU process %s, want still %s", now, pid)
			}
			t.Log(tell(t, b, "h1", "events", "g1"))
		})
	}
}

// runTogether runs a script on several hosts at the same time.
func runTogether(t *testing.T, b *Bed, hosts []string, script string) {
	t.Helper()
	var all errgroup.Group
	for _, host := range hosts {
		all.Go(func() error {
			_, err := b.Run(t.Context(), host, script)
			return err
		})
	}
	must(t, all.Wait())
}
