package vnf

import (
	"net/netip"
	"reflect"
	"testing"
)

// TestTables checks that every supported type reaches the backup, and that tables can be changed only in a turn.
func TestTables(t *testing.T) {
	type state struct {
		records Table[string, record]
		hosts   Table[netip.Addr, []byte]
	}
	var here, there state
	master, backup := newHost(t, &here, Config{}), newHost(t, &there, Config{})
	want := record{
		"Zoë", []byte{1, 2}, netip.MustParseAddrPort("[fe80::1%eth0]:53"), true,
		[2]struct{ X, Y int16 }{{1, -2}, {3, 4}},
	}
	given := want
	given.Secret = []byte{1, 2}
	master.obey(t, Order{Generation: 1, Role: Master})
	master.do(t, func(t Turn) { here.records.Put(t, "copied", given) })
	protect(t, master, backup, 2)
	master.do(t, func(t Turn) {
		here.records.Put(t, "logged", given)
		here.records.Put(t, "deleted", given)
		here.records.Delete(t, "deleted")
		here.hosts.Put(t, netip.IPv4Unspecified(), given.Secret)
		given.Secret[0] = 9
		got, _ := here.records.Get(t, "logged")
		got.Secret[1] = 9
		for _, r := range here.records.All(t) {
			r.Secret[1] = 9
		}
	})

	backup.obey(t, Order{Generation: 3, Role: Master})
	backup.wait(t, 3, Serving)
	for name, side := range map[string]*state{"master": &here, "backup": &there} {
		if got := side.records.entries["copied"].value; !reflect.DeepEqual(got, want) {
			t.Errorf("%s: got %+v, want %+v", name, got, want)
		}
		if got := side.records.entries["logged"].value; !reflect.DeepEqual(got, want) {
			t.Errorf("%s: got %+v, want %+v", name, got, want)
		}
		if len(side.records.entries) != 2 || string(side.hosts.entries[netip.IPv4Unspecified()].value) != "\x01\x02" {
			t.Errorf("%s: got %v and %v, want two records and the stored host",
				name, side.records.entries, side.hosts.entries)
		}
	}

	a, b := here.records.indirectBytes, there.records.indirectBytes
	if a != b || a != len("copied")+len("logged")+2*(len("Zoë")+2) {
		t.Errorf("the texts have %d bytes here and %d there", a, b)
	}
}
