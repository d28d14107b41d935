package diskstore

import (
	"testing"

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/storage"
	"github.com/hamgr/hamgr/test/check"
)

func TestCopyOfAnotherClusterIsKept(t *testing.T) {
	registered := protectedOn("h1", "h3", 15)
	registered.Inherited = map[string]core.Inventory{"h2": {"u": {10}}}
	for name, c := range map[string]struct {
		label   string
		atStart *core.State // nil if disk_dir is not mounted when the daemon starts
		foreign bool
	}{
		"this cluster":                     {"new", new(protectedOn("h1", "h3", 10)), false},
		"an older version of this cluster": {"", new(protectedOn("h1", "h3", 10)), false},
		"another CA":                       {"old", new(protectedOn("h1", "h3", 15)), true},
		"another CA, mounted late":         {"old", nil, true},
		"the same CA, but a lost state":    {"new", new(protectedOn("h1", "h3", 9)), true},
		"an unknown guest":                 {"", &core.State{}, true},
		"registered by an older version":   {"", &registered, true},
	} {
		t.Run(name, func(t *testing.T) {
			s := Store{Host: "h2", Dir: t.TempDir(), Cluster: "new"}
			dir := s.put(t, 10, files{"replica.promoted": mark})
			if c.label != "" {
				check.Must(t, storage.SetCluster(dir, c.label))
			}
			if c.atStart != nil {
				check.Must(t, s.FinishPromotions(*c.atStart))
			}
			state := protectedOn("h1", "h3", 20)
			if got, err := s.Restored(state.Protections["g1"], state); (got == "") != c.foreign || err != nil {
				t.Errorf("got %q (%v) as the disks that the guest has run from", got, err)
			}
			if err := s.CheckFree(guest, 10, state); (err != nil) != c.foreign {
				t.Errorf("got %v for a new copy in the same directory", err)
			}
			if left := s.tidy(t, state); (len(left) > 0) != c.foreign {
				t.Errorf("got %v left, want the copy kept: %v", left, c.foreign)
			}
		})
	}
}

func TestCopyOfAnOlderVersionIsLabelledAtStart(t *testing.T) {
	s, state := Store{Host: "h2", Dir: t.TempDir(), Cluster: "old"}, protectedOn("h1", "h3", 20)
	s.put(t, 10, files{})
	check.Must(t, s.FinishPromotions(state))
	s.Cluster = "new"
	want := s.put(t, 3, files{})
	check.Must(t, s.Claim(guest, 3))
	if got := s.list(t, state); len(got) != 2 || !got[0].Diverged || got[1].Diverged || got[1].Dir != want {
		t.Errorf("got %+v, want the foreign copy first, and then %s", got, want)
	}
}
