//go:build soak

package testbed

import (
	"context"
	"slices"
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/test/lab"
)

// TestManagersShutDownOneAfterTheOther shuts down two of three managers, and then fails a guest over between the other
// hosts. The rest of the site follows, and starts again without the manager that was shut down last.
func TestManagersShutDownOneAfterTheOther(t *testing.T) {
	b, c := ownGuest(t, Options{Hosts: 5, Kind: lab.Stock, Config: slowHosts})
	tell(t, b, "h3", "manager", "remove", "h4")
	tell(t, b, "h3", "manager", "remove", "h5")
	tell(t, b, "h3", "manager", "auto")
	awaitManagers := func(want ...string) {
		t.Helper()
		await(t, b, "a leader among the expected managers", func(s apiv1.Status, _ *apiv1.ProtectionStatus) bool {
			var got []string
			for _, n := range s.Nodes {
				if n.Manager {
					got = append(got, n.Name)
				}
			}
			return s.Known() == nil && s.Leader != "" && slices.Equal(got, want)
		})
	}
	shutDown := func(hosts ...string) {
		t.Helper()
		for _, host := range hosts {
			ctx, cancel := context.WithTimeout(t.Context(), battery)
			onHost(t, b, host, "systemctl poweroff --no-block")
			err := b.Host(host).AwaitOff(ctx)
			cancel()
			must(t, err)
		}
	}

	awaitManagers("h1", "h2", "h3")
	shutDown("h1", "h2")
	awaitManagers("h3", "h4", "h5")
	p := protectedNow(t, b)
	kill(t, b, p.Primary, qemuG1)
	protectedAfter(t, b, p.Generation)
	waitAnswers(t, c, 20)
	verdict(t, c)

	shutDown("h3", "h4", "h5")
	for _, host := range []string{"h1", "h3", "h4"} {
		must(t, b.Host(host).Start())
	}
	awaitManagers("h3", "h4", "h5")
}
