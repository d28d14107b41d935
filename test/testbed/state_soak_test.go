//go:build soak

package testbed

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/core"
)

// TestRestoreOfATimeBefore: the saved state has the guest on h1, where a copy of it waits
// still, as h1 was cut off when it was given to h2. All is lost before h1 hears of that.
// h4 is not a manager, and must rejoin although only its neighbours remember it.
func TestRestoreOfATimeBefore(t *testing.T) {
	b, c := ownGuest(t, Options{Hosts: 4})
	ctx := t.Context()
	const file = "/tmp/state.json"
	order(t, b, "h3", "state", "save", file)
	before := protectedNow(t, b)
	must(t, b.Host("h1").CutAll())
	owner := protectedAfter(t, b, before.Generation).Primary
	if owner != before.Backup {
		t.Fatalf("g1 is on %s", owner)
	}
	waitAnswers(t, c, 20)
	former := qemu(t, b, "h1")
	wipe(t, b, owner)
	b.repair(t)
	if text, err := b.Hamgr(ctx, "h3", "state", "restore", file); err != nil || !strings.Contains(text, "g1 is on "+owner) {
		t.Fatal(text, err)
	}
	if p := protectedAfter(t, b, core.GenerationGap); p.Primary != owner {
		t.Errorf("g1 is on %s", p.Primary)
	}
	waitAnswers(t, c, 20)
	awaitOn(t, b, "h1", "! kill -0 "+former) // A standby on that host would have another process ID.
	verdict(t, c)
}

// wipe stops hamgr on all hosts until its program is restored, and deletes its data. It begins with the guest's
// primary, which might otherwise start to sync with another backup host and make the result unpredictable.
func wipe(t *testing.T, b *Bed, owner string) {
	t.Helper()
	program := filepath.Join(b.Out, "bin", "hamgr")
	must(t, os.Rename(program, program+".away"))
	kill(t, b, owner, agent)
	for _, h := range b.hosts {
		if h != owner {
			kill(t, b, h, agent)
		}
	}
	for _, h := range b.hosts {
		onHost(t, b, h, "find "+DataDir+" -mindepth 1 -delete")
	}
	must(t, os.Rename(program+".away", program))
}
