package testbed

import (
	"testing"
)

// TestHostLosesPower is the whole path, as make demo shows it.
func TestHostLosesPower(t *testing.T) {
	b := use(t)
	b.endGuest(t)
	losesPower(t, b)
}

func losesPower(t *testing.T, b *Bed) Report {
	t.Helper()
	clients++
	s := Scenario{Bed: b, Say: func(w string) { t.Log(w) }, Show: func(w string) { t.Log(w) }, Every: requestEvery, Seed: clients}
	r, err := s.Run(t.Context())
	must(t, err)
	must(t, r.Verdict())
	return r
}

// TestQEMUKilled kills the guest's QEMU, also right after a failover, under a client that
// loses nothing. The guest compares its memory, of which it rewrites a part all the time, with
// what it knows it to be.
func TestQEMUKilled(t *testing.T) {
	b, c := protectedGuest(t)
	for _, path := range []string{"/alloc?mb=24", "/dirty?pages_per_s=2000&mb=8"} {
		_, err := b.Memory(t.Context(), path)
		must(t, err)
	}
	p := protectedNow(t, b)
	for range 2 {
		kill(t, b, p.Primary, qemuG1)
		p = protectedAfter(t, b, p.Generation)
	}
	waitAnswers(t, c, 20)
	m, err := b.Memory(t.Context(), "/checksum")
	if err != nil || m.Rewritten == 0 {
		t.Errorf("got the memory check %+v and error %v, want intact memory with rewritten pages", m, err)
	}
	verdict(t, c)
	survivesReset(t, b)
}

// survivesReset resets a guest that was restored: it boots again in the same QEMU. A busy
// machine may move it meanwhile, but not each time.
func survivesReset(t *testing.T, b *Bed) {
	t.Helper()
	for range 5 {
		host := protectedNow(t, b).Primary
		before, _ := b.Host(host).Exec(t.Context(), "pgrep", "-f", qemuG1)
		out, err := b.Host(host).Exec(t.Context(), "virsh", "-q", "reset", "g1")
		must(t, b.WaitPing(t.Context(), guestAddr))
		after, _ := b.Host(host).Exec(t.Context(), "pgrep", "-f", qemuG1)
		if err == nil && after == before && protectedNow(t, b).Primary == host {
			return
		}
		t.Logf("on %s its QEMU was process %q, and is %q: %s %v", host, before, after, out, err)
	}
	t.Error("a reset ends QEMU")
}

// TestQEMUHangs stops QEMU: its process lives, and the guest does not.
func TestQEMUHangs(t *testing.T) {
	b, c := protectedGuest(t)
	before := protectedNow(t, b)
	signal(t, b, before.Primary, "-STOP", qemuG1)
	protectedAfter(t, b, before.Generation)
	waitAnswers(t, c, 20) // from another host: a process that is stopped says nothing
	verdict(t, c)
}

// TestAgentKilled kills hamgr on the primary: the guest runs on where it is, and the next
// agent adopts it and protects it again. That an earlier protection of the guest has ended on another host
// says nothing about this copy. The move to that other host also compares all of the guest's memory.
func TestAgentKilled(t *testing.T) {
	b, c := protectedGuest(t)
	tell(t, b, "h1", "unprotect", "g1")
	tell(t, b, "h1", "protect", "g1")
	moveAndCompareMemory(t, b)
	before := protectedNow(t, b)
	pid := qemu(t, b, before.Primary)
	kill(t, b, before.Primary, agent)
	protectedAfter(t, b, before.Generation)
	stays(t, b, before.Primary, pid)
	waitAnswers(t, c, 20)
	verdict(t, c)
}

// TestBackupLosesPower: the guest stays where it is, and gets another backup.
func TestBackupLosesPower(t *testing.T) {
	b, c := protectedGuest(t)
	before := protectedNow(t, b)
	pid := qemu(t, b, before.Primary)
	powerOff(t, b, before.Backup)
	if p := protectedAfter(t, b, before.Generation); p.Backup == before.Backup {
		t.Errorf("its backup is %s still, which has no power", p.Backup)
	}
	stays(t, b, before.Primary, pid)
	waitAnswers(t, c, 20)
	verdict(t, c)
}
