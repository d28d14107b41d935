package virt

import "testing"

func TestStandbyTitleNamesItsGuest(t *testing.T) {
	for name, c := range map[string]struct{ guest, title, want, own string }{
		"no title":   {"web1", "", "[hamgr replica of web1, do not use]", ""},
		"a title":    {"web1", "Shop", "[hamgr replica of web1, do not use] Shop", "Shop"},
		"brackets":   {"a]", "[b, do not use]", "[hamgr replica of a], do not use] [b, do not use]", "[b, do not use]"},
		"relabelled": {"new", "[hamgr replica of old, do not use] Shop", "[hamgr replica of new, do not use] Shop", "Shop"},
		"older form": {"web1", "[hamgr replica, do not use] Shop", "[hamgr replica of web1, do not use] Shop", "Shop"},
		"moved back": {"web1", formerLabel + " Shop", "[hamgr replica of web1, do not use] Shop", "Shop"},
	} {
		t.Run(name, func(t *testing.T) {
			got := StandbyTitle(c.guest, c.title)
			if got != c.want {
				t.Errorf("got %q, want %q", got, c.want)
			}
			if own := GuestTitle(got); own != c.own {
				t.Errorf("got %q after a failover, want %q", own, c.own)
			}
		})
	}
}

func TestReplicaTitleKeepsItsForm(t *testing.T) {
	if got, want := ReplicaTitle("Shop"), "[hamgr replica, do not use] Shop"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
