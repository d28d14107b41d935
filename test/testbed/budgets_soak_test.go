//go:build soak

package testbed

import (
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
)

// budgetLab starts three hosts with the hamgr that the flag -commit selects.
func budgetLab(t *testing.T) *Bed {
	built, err := BuildCommit(t.Context(), *largeCommit)
	must(t, err)
	return own(t, Options{Hosts: 3, Program: built.Program, Config: slowHosts}, 3)
}

// numbersOn returns the numbers that a script prints.
func numbersOn(t *testing.T, b *Bed, host, script string) (numbers []int) {
	t.Helper()
	for field := range strings.FieldsSeq(saidOn(t, b, host, script)) {
		n, err := strconv.Atoi(field)
		must(t, err)
		numbers = append(numbers, n)
	}
	return numbers
}

// TestBroadcastFloodStaysWithinItsBudget has an unprotected guest flood its bridge for 20 s, beside eight protected
// guests. Their copies stay within the host's budget, and they keep their hosts and their replicas.
func TestBroadcastFloodStaysWithinItsBudget(t *testing.T) {
	const (
		protected   = 8
		rate, burst = 4e6, 500 * time.Millisecond // the budget that docs/security.md states
		copiedBytes = `cat /sys/class/net/hv*/statistics/tx_bytes | awk '{ n += $1 } END { printf "%.0f", n }'`
	)
	b := budgetLab(t)
	c, err := b.StartCrowd(t.Context(), "h1", protected+1)
	must(t, err)
	flooder := c.Guests[protected]
	c.Guests = c.Guests[:protected]
	must(t, c.Protect(t.Context(), "h1", "--epoch", "1s"))
	all := func(ok func(apiv1.ProtectionStatus) bool) func(apiv1.Status, *apiv1.ProtectionStatus) bool {
		return func(s apiv1.Status, _ *apiv1.ProtectionStatus) bool {
			return !slices.ContainsFunc(s.Protections, func(p apiv1.ProtectionStatus) bool { return !ok(p) })
		}
	}
	before := await(t, b, "all are protected", all(func(p apiv1.ProtectionStatus) bool { return p.Phase == core.Protected }))

	began, copied := time.Now(), -numbersOn(t, b, "h1", copiedBytes)[0]
	onHost(t, b, "client", "ping -c1 -W10 -s1001 "+address(flooder)+" && sleep 20")
	copied += numbersOn(t, b, "h1", copiedBytes)[0]
	most := int(rate * (time.Since(began) + burst).Seconds())
	flood := numbersOn(t, b, "h1", "virsh domifstat "+flooder.Name+" "+flooder.MAC+" | awk '/tx_bytes/ { print $3 }'")[0]
	t.Logf("a flood of %d MB caused %d MB of copies; the budget is %d MB", flood/1e6, copied/1e6, most/1e6)
	if protected*flood < 2*most {
		t.Fatal("the flood was too weak to test the budget")
	}
	if copied > most {
		t.Fatal("the copies have exceeded their budget")
	}

	after := await(t, b, "each status reports the budget", all(func(p apiv1.ProtectionStatus) bool {
		return p.Stats != nil && p.Stats.InputOverBudget > 0
	}))
	for _, was := range before.Protections {
		if now, _ := after.Guest(was.Domain); now.Phase != core.Protected || now.Generation != was.Generation {
			t.Errorf("%s: got phase %s in generation %d, want it protected in generation %d",
				was.Domain, now.Phase, now.Generation, was.Generation)
		}
	}
	wantText(t, "status", order(t, b, "h1", "status", c.Guests[0].Name), "budget")
	for _, g := range c.Guests {
		must(t, b.WaitPing(t.Context(), address(g)))
	}
}

// TestDirtyingGuestStaysWithinItsBudget has a guest rewrite most of its memory as fast as it can, with epochs in which
// it could rewrite all of that. The backup host's daemon grows by at most the eighth that admission has counted.
func TestDirtyingGuestStaysWithinItsBudget(t *testing.T) {
	const (
		memoryMiB = 256
		// This prints the daemon's own memory in KiB, which excludes the replica's.
		sample = `awk '/^RssAnon/ { print $2 }' /proc/$(pgrep -f '` + agent + `')/status`
	)
	b := budgetLab(t)
	must(t, b.StartGuest(t.Context(), "h1", memoryMiB))
	tell(t, b, "h1", "protect", "g1", "--mode", "checkpoint", "--epoch", "2s")
	p := protectedNow(t, b)
	idle := numbersOn(t, b, p.Backup, sample)[0]

	_, err := b.Memory(t.Context(), "/dirty?pages_per_s=1000000&mb=160")
	must(t, err)
	sizes := numbersOn(t, b, p.Backup, `end=$(($(date +%s) + 30)); while [ $(date +%s) -lt $end ]; do `+sample+`; sleep 0.1; done`)
	slices.Sort(sizes)
	// The first checkpoint of a burst borrows free memory until its commit, and so may one after a stall of the lab.
	usual, peak := (sizes[len(sizes)*9/10]-idle)>>10, (slices.Max(sizes)-idle)>>10
	now := protectedNow(t, b)
	t.Logf("the daemon grew by at most %d MiB in 90%% of %d samples, and by %d MiB at its peak; %d pages per epoch",
		usual, len(sizes), peak, now.Stats.DirtyP50)
	if usual > memoryMiB/8 {
		t.Errorf("got %d MiB beside the replica, want at most %d", usual, memoryMiB/8)
	}
	if now.Generation != p.Generation {
		t.Errorf("got generation %d, want %d: the guest has lost its replica", now.Generation, p.Generation)
	}
	if m, err := b.Memory(t.Context(), "/dirty?pages_per_s=0"); err != nil || m.Rewritten < memoryMiB<<8 {
		t.Errorf("got memory %+v and error %v, want more rewritten pages than the guest has", m, err)
	}
}
