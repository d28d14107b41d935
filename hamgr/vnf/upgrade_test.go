package vnf

import (
	"net/netip"
	"testing"
)

// TestUpgrade checks that a new version converts the entries of an older one. The older version rejects the new entries
// with an error, and no data is lost.
func TestUpgrade(t *testing.T) {
	var before struct {
		leases Table[[4]byte, lease1]
		unused Table[int, int]
	}
	var after struct {
		added  Table[string, int]
		leases Table[netip.Addr, lease2]
	}

	older := newHost(t, &before, Config{})
	newer := newHost(t, &after, Config{Upgrades: []Upgrade{
		Convert("leases", netip.AddrFrom4, func(l lease1) lease2 { return lease2{l.Port, "unknown"} }),
		Forget[int, int]("unused"),
	}})

	older.obey(t, Order{Generation: 1, Role: Master})
	older.do(t, func(t Turn) {
		before.leases.Put(t, [4]byte{10, 0, 0, 1}, lease1{1})
		before.unused.Put(t, 1, 1)
	})

	protect(t, older, newer, 2)
	older.do(t, func(t Turn) {
		before.unused.Put(t, 2, 2)
		before.leases.Put(t, [4]byte{10, 0, 0, 2}, lease1{2})
		before.leases.Put(t, [4]byte{10, 0, 0, 3}, lease1{3})
		before.leases.Delete(t, [4]byte{10, 0, 0, 1})
	})

	newer.obey(t, Order{Generation: 3, Role: Master, Backup: older.addr})
	older.wait(t, 2, Fenced)
	older.obey(t, Order{Generation: 3, Role: Backup})
	refused(t, newer, older, 3, "cannot read the master's table added, which has keys string and values int")
	newer.do(t, func(t_ Turn) {
		second, _ := after.leases.Get(t_, netip.MustParseAddr("10.0.0.2"))
		if n := after.leases.Len(t_); n != 2 || second != (lease2{2, "unknown"}) {
			t.Errorf("%d leases; the second is %+v", n, second)
		}
	})

	if n := len(before.leases.entries); n != 2 {
		t.Errorf("the older side has %d leases left", n)
	}
}
