package command

import (
	"slices"
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/client"
	"github.com/hamgr/hamgr/hamgr/core"
)

func TestHostsAreCached(t *testing.T) {
	t.Setenv("XDG_CACHE_HOME", t.TempDir())
	a := &App{URL: "127.0.0.1:7500", hosts: client.NewHosts([]string{"https://127.0.0.1:7500"}, nil)}
	a.rememberHosts([]apiv1.NodeStatus{
		{Node: core.Node{Addr: "127.0.0.2"}}, {Node: core.Node{Addr: "127.0.0.3", Witness: true}},
	})
	if got, want := (&App{URL: a.URL}).cachedHosts(), []string{"https://127.0.0.2:7500"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
	if got := (&App{URL: "127.0.0.9"}).cachedHosts(); got != nil {
		t.Errorf("another cluster: got %q, want none", got)
	}
}
