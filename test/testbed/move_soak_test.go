//go:build soak

package testbed

import (
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/check"
)

// TestMoveInModeRestart live-migrates a guest whose memory is not replicated, and cannot be. A TCP connection survives
// three moves, and the disks keep all acknowledged records. A suspended guest can move too. A guest with a device that
// QEMU cannot migrate is booted again instead.
func TestMoveInModeRestart(t *testing.T) {
	b := use(t)
	r := startForRestart(t, b, true)
	tell(t, b, "h1", "protect", "g1", "--mode", "restart")
	protectedNow(t, b)
	c := startClient(t, b)
	waitAnswers(t, c, 20)
	for range 3 {
		r.tell(t)
		p, from := protectedNow(t, b), time.Now()
		order(t, b, b.awake(t), "failover", "g1", "--yes")
		r.tell(t)
		waitAnswers(t, c, 20)
		t.Logf("%s -> %s, longest gap %.0f ms", p.Primary, p.Backup, ms(LongestGap(c.Samples(), from, time.Now())))
		r.check(t)
		events, err := b.Hamgr(t.Context(), b.awake(t), "events", "g1")
		if err != nil || !strings.Contains(events, "moved with its memory") {
			t.Errorf("got error %v and these events, want a live migration:\n%s", err, events)
		}
		if p = protectedAfter(t, b, p.Generation); p.Mode != core.ModeRestart {
			t.Errorf("got mode %s, want %s", p.Mode, core.ModeRestart)
		}
	}
	p := protectedNow(t, b)
	onHost(t, b, p.Primary, "virsh -q suspend g1")
	order(t, b, b.awake(t), "failover", "g1", "--yes")
	await(t, b, "g1 suspended on "+p.Backup, func(_ apiv1.Status, g *apiv1.ProtectionStatus) bool {
		return g != nil && g.Primary == p.Backup && g.Phase == core.Solo && g.Suspended
	})
	if is := saidOn(t, b, p.Backup, "virsh -q domstate g1"); !strings.HasPrefix(is, "paused") {
		t.Errorf("got the suspended guest on %s in state %q, want paused", p.Backup, is)
	}
	onHost(t, b, p.Backup, "virsh -q resume g1")
	waitAnswers(t, c, 20)
	verdict(t, c)

	p = protectedAfter(t, b, p.Generation)
	onHost(t, b, p.Primary, `virsh qemu-monitor-command g1 '{"execute":"object-add","arguments":{"qom-type":"memory-backend-ram","id":"peer","size":4096,"share":true}}'
virsh qemu-monitor-command g1 '{"execute":"device_add","arguments":{"driver":"ivshmem-plain","memdev":"peer","master":"off"}}'`)
	r.tell(t)
	order(t, b, b.awake(t), "failover", "g1", "--yes")
	r.tell(t)
	r.check(t)
	events, err := b.Hamgr(t.Context(), b.awake(t), "events", "g1")
	if err != nil || !strings.Contains(events, "to be booted elsewhere: QEMU cannot migrate it live: Migration is disabled") {
		t.Errorf("got error %v and these events, want a boot because migration is disabled:\n%s", err, events)
	}
	b.endDisks(t)
}

// whileMoving lists failures that occur during a move. If only the incoming copy fails, the guest keeps its memory.
var whileMoving = []struct {
	name   string
	goesOn bool
	do     func(t *testing.T, b *Bed, p apiv1.ProtectionStatus)
}{
	{"the QEMU that waits dies", true, func(t *testing.T, b *Bed, p apiv1.ProtectionStatus) { kill(t, b, p.Backup, qemuG1) }},
	{"the guest cannot run there", true, func(t *testing.T, b *Bed, p apiv1.ProtectionStatus) {
		onHost(t, b, p.Backup, `until virsh qemu-monitor-command g1 '{"execute":"query-migrate"}' | grep -q '"active"'; do sleep 0.02; done 2>/dev/null
ip link del "$(virsh -q domiflist g1 | awk '{print $1; exit}')"`)
	}},
	{"hamgr dies on its host", false, func(t *testing.T, b *Bed, p apiv1.ProtectionStatus) { kill(t, b, p.Primary, agent) }},
	{"hamgr dies on the backup", false, func(t *testing.T, b *Bed, p apiv1.ProtectionStatus) { kill(t, b, p.Backup, agent) }},
	{"the backup loses its power", false, func(t *testing.T, b *Bed, p apiv1.ProtectionStatus) {
		powerOff(t, b, p.Backup)
		await(t, b, "the death of "+p.Backup, func(s apiv1.Status, _ *apiv1.ProtectionStatus) bool {
			return slices.ContainsFunc(s.Nodes, func(n apiv1.NodeStatus) bool { return n.Name == p.Backup && n.State != "alive" })
		})
		b.repair(t) // The guest may already have arrived there, without a replica.
	}},
	{"its host loses its power", false, func(t *testing.T, b *Bed, p apiv1.ProtectionStatus) { powerOff(t, b, p.Primary) }},
}

// TestMoveFailures injects failures at random moments of a move. The guest must respond again, and keep all
// acknowledged records.
func TestMoveFailures(t *testing.T) {
	b := use(t)
	r := startForRestart(t, b, false)
	tell(t, b, "h1", "protect", "g1", "--mode", "restart")
	random := seeded(t)
	for _, f := range slices.Repeat(whileMoving, 2) {
		p := protectedNow(t, b)
		c := startClient(t, b)
		waitAnswers(t, c, 5)
		r.tell(t)
		moved := make(chan string, 1)
		asked := b.awake(t)
		go func() {
			text, err := b.Hamgr(t.Context(), asked, "failover", "g1", "--yes")
			moved <- fmt.Sprint(text, err)
		}()
		wait := time.Duration(random.IntN(4000)) * time.Millisecond
		if !f.goesOn { // Otherwise the failure itself waits for the incoming copy.
			time.Sleep(wait) // The delay selects a random moment of the move.
		}
		f.do(t, b, p)
		r.tell(t)
		r.check(t)
		said := check.Receive(t, moved, "the end of hamgr move")
		if f.goesOn {
			waitAnswers(t, c, 5)
			verdict(t, c)
		} else {
			c.Stop()
		}
		t.Logf("%s after %v: %s -> %s; told %d records; failover: %s", f.name, wait, p.Primary, p.Backup, r.records, said)
		if t.Failed() {
			t.FailNow()
		}
		b.repair(t)
	}
	b.endDisks(t)
}

// seeded returns a random generator whose sequence HAMGR_SEED determines.
func seeded(t *testing.T) *rand.Rand {
	seed := uint64(time.Now().UnixNano())
	if text := os.Getenv("HAMGR_SEED"); text != "" {
		var err error
		seed, err = strconv.ParseUint(text, 10, 64)
		must(t, err)
	}
	t.Logf("HAMGR_SEED=%d", seed)
	return rand.New(rand.NewPCG(seed, 0))
}
