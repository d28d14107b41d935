package serve

import (
	"errors"
	"os"
	"testing"

	"github.com/hamgr/hamgr/test/check"
)

func TestCloneGuard(t *testing.T) {
	cards, others := []string{"02:00:00:00:00:01", "02:00:00:00:00:02"}, []string{"02:00:00:00:00:09"}
	original := machine{"h3", "uuid-3", cards}
	for name, c := range map[string]struct {
		now                  machine
		lostAddress, witness bool
		clone                bool
	}{
		"unchanged":                     {now: original},
		"renumbered":                    {now: original, lostAddress: true},
		"renamed and renumbered":        {now: machine{"kvm3", "uuid-3", cards}, lostAddress: true},
		"new cards and a new lease":     {now: machine{"h3", "uuid-3", others}, lostAddress: true},
		"one card replaced":             {now: machine{"h3", "", []string{cards[0], others[0]}}, lostAddress: true},
		"disk moved to a new machine":   {now: machine{"h3", "uuid-4", others}},
		"nothing can be read":           {now: machine{Hostname: "h4"}, lostAddress: true},
		"witness in a new container":    {now: machine{"5f2c", "uuid-3", others}, witness: true},
		"clone":                         {now: machine{"h4", "uuid-4", others}, lostAddress: true, clone: true},
		"clone with the same name":      {now: machine{"h3", "uuid-4", others}, lostAddress: true, clone: true},
		"clone with the same address":   {now: machine{"h4", "uuid-4", others}, clone: true},
		"clone without a firmware UUID": {now: machine{"h3", "", others}, lostAddress: true, clone: true},
		"clone with a placeholder UUID": {now: machine{"h4", "uuid-3", others}, lostAddress: true, clone: true},
		"clone of a witness": {
			now: machine{"w2", "uuid-4", others}, lostAddress: true, witness: true, clone: true,
		},
	} {
		g := cloneGuard{node: "h3", dataDir: t.TempDir(), witness: c.witness, current: original}
		check.Must(t, g.record(machine{}))
		g.current = c.now
		was, err := g.recorded()
		check.Must(t, err)
		if err := g.check(was, !c.lostAddress); errors.Is(err, ErrClone) != c.clone {
			t.Errorf("%s: got %v, want clone=%v", name, err, c.clone)
		}
	}
}

// TestCloneGuardWithoutRecord covers an upgrade from a release that kept no record, and a damaged record.
func TestCloneGuardWithoutRecord(t *testing.T) {
	g := cloneGuard{node: "h3", dataDir: t.TempDir(), current: machine{"h3", "uuid-3", []string{"02:00:00:00:00:01"}}}
	was, err := g.recorded()
	check.Must(t, err)
	check.Must(t, g.check(was, false))

	check.Must(t, os.WriteFile(g.file(), []byte("macs: ["), 0o600))
	if was, err = g.recorded(); err == nil {
		t.Error("got no error for a damaged record, want one")
	}
	check.Must(t, g.check(was, false))
}
