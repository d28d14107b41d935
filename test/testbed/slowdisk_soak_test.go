//go:build soak

package testbed

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/check"
	"github.com/hamgr/hamgr/test/guest/image"
	"github.com/hamgr/hamgr/test/internal/availability"
)

// flushDelayFile holds the time by which slowcalls delays each flush of a host's daemon in DiskDir.
const flushDelayFile = "/run/flush-delay"

// withSlowFlushes returns three hosts with a protected guest that writes, and whose daemons' flushes can be delayed.
func withSlowFlushes(t *testing.T, mode core.Mode) *Bed {
	o := largeOptions(t)
	o.Volumes, o.Programs = Volumes(), []string{"test/internal/slowcalls"}
	o.Serve = func(args []string) []string {
		return append([]string{
			"/opt/hamgr/bin/slowcalls", "-log=/var/log/lab/slowcalls.log", "-memory-mib=1000000",
			"-flush-dir=" + DiskDir, "-flush-delay=" + flushDelayFile,
		}, args...)
	}
	b := own(t, o, 3)
	g := G1(128)
	g.Disks = []image.Disk{{}}
	must(t, b.Start(t.Context(), "h1", g))
	tell(t, b, "h1", "protect", "g1", "--mode", string(mode))
	return b
}

// delayFlushes slows the flushes of a host's daemon, but not those of its guests.
func delayFlushes(t *testing.T, b *Bed, host string, flush time.Duration) (heal func()) {
	onHost(t, b, host, fmt.Sprint("echo ", flush, " >", flushDelayFile))
	return func() { onHost(t, b, host, "rm "+flushDelayFile) }
}

// delayPromotion is like delayFlushes, but only affects a copy that is being promoted for its guest.
func delayPromotion(t *testing.T, b *Bed, host string, flush time.Duration) (heal func()) {
	onHost(t, b, host, fmt.Sprint("echo ", flush, " replica.promoted >", flushDelayFile))
	return func() { onHost(t, b, host, "rm "+flushDelayFile) }
}

// slowDevice lets the device under a host's DiskDir work only for a moment at a time.
func slowDevice(t *testing.T, b *Bed, host string, flush time.Duration) (heal func()) {
	disk, err := b.Host(host).Volume(DiskDir)
	must(t, err)
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() {
		var err error
		for resume := (func() error)(nil); err == nil && ctx.Err() == nil; <-time.After(50 * time.Millisecond) {
			if resume, err = disk.Stall(); err == nil {
				select {
				case <-time.After(flush):
				case <-ctx.Done():
				}
				err = resume()
			}
		}
		ended <- err
	}()
	return func() {
		cancel()
		must(t, check.Receive(t, ended, "the end of the stalls"))
	}
}

// TestDrainOntoASlowDisk drains the host of a guest that writes, while the disk of its backup host is slow.
func TestDrainOntoASlowDisk(t *testing.T) {
	for _, mode := range []core.Mode{core.Buffer, core.ModeRestart} {
		t.Run(string(mode), func(t *testing.T) {
			b := withSlowFlushes(t, mode)
			for i, c := range []struct {
				name     string
				slow     func(*testing.T, *Bed, string, time.Duration) func()
				flush    time.Duration
				succeeds bool
			}{
				{"flushes", delayFlushes, 7 * time.Second, true}, {"flushes", delayFlushes, 25 * time.Second, false},
				{"device", slowDevice, 7 * time.Second, false}, {"device", slowDevice, 25 * time.Second, false},
			} {
				t.Run(fmt.Sprint(c.name, " ", c.flush), func(t *testing.T) {
					p := protectedNow(t, b)
					user := b.StartClient(t.Context(), 100*time.Millisecond, uint64(i))
					must(t, user.More(t.Context(), 10))
					heal, began := c.slow(t, b, p.Backup, c.flush), time.Now()
					limit := map[bool]string{true: "100s", false: "45s"}[c.succeeds]
					text, _ := b.Hamgr(t.Context(), p.Primary, "drain", "--yes", "--no-seed", "--timeout", limit)
					t.Logf("after %v: %s", time.Since(began).Round(time.Second), text)
					named := strings.Contains(text, "flush") || strings.Contains(text, "stalled") || strings.Contains(text, "slow")
					if moved := strings.Contains(text, p.Primary+" is drained"); !moved && (c.succeeds || !named) {
						t.Error("the drain must move the guest onto a disk that is merely slow, and otherwise end or name its obstacle")
					}

					must(t, user.More(t.Context(), 100)) // The next sync begins meanwhile.
					heal()
					tell(t, b, p.Primary, "undrain", p.Primary)
					tell(t, b, p.Primary, "undrain", p.Backup)
					now := protectedNow(t, b)
					must(t, user.More(t.Context(), 10))
					gap := LongestGap(user.Samples(), began, time.Now())
					t.Logf("g1 is on %s and %s; the longest wait was %v", now.Primary, now.Backup, gap.Round(time.Millisecond))
					if want := availability.For(mode, availability.PlannedMove).Silence; gap > want {
						t.Errorf("got a wait of %v, want at most %v", gap, want)
					}
					verdict(t, user)
					(&recordClient{Bed: b}).check(t)
				})
			}
		})
	}
}
