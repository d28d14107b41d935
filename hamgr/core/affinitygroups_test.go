package core

import (
	"fmt"
	"testing"
	"time"
)

func TestGuestLeavesItsGroupAlone(t *testing.T) {
	guest := func(name, group string) Protection {
		return Protection{
			Order: Order{Domain: name, AntiAffinity: group}, Owner: Owner{Primary: "h1", Backup: "h2", Phase: Protected},
		}
	}
	g := groups{}
	g.remove(guest("single", ""))
	wantEqual(t, "the entries for a guest without a group", len(g), 0)

	g.add(guest("a", "web"), time.Time{})
	g.add(guest("b", "web"), time.Time{})
	g.remove(guest("a", "web"))
	wantEqual(t, "the guests on h1", fmt.Sprint(g[groupKey{group: "web", primary: "h1"}]), "[b]")
	wantEqual(t, "the replicas on h2", fmt.Sprint(g[groupKey{group: "web", backup: "h2"}]), "[b]")
}
