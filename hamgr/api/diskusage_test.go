package api

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/client"
	"github.com/hamgr/hamgr/test/check"
)

func (a *fakeAgent) DiskUsage(context.Context) ([]apiv1.DiskUsage, error) {
	return []apiv1.DiskUsage{{Host: a.node, Bytes: 1}, {Host: a.node, Bytes: 2}}, a.broken
}

func TestDiskUsageListsLargeDisksFirstAndNamesUnknownHosts(t *testing.T) {
	w := worldAfter(t)
	w.set(func() { w.live["h2"] = "silent" })
	w.nodes["h3"].agent.broken, w.nodes["h4"].agent.broken = apiv1.ErrNoDomain, errors.New("input/output error")
	list, err := client.Get[[]apiv1.DiskUsage](t.Context(), w.client("h1"), "/v1/disk-usage")
	check.Must(t, err)
	var got []string
	for _, d := range list {
		got = append(got, fmt.Sprintf("%s %d %s", d.Host, d.Bytes, d.Problem))
	}
	want := []string{"h1 2 ", "h1 1 ", "h2 0 it is unreachable", "h3 0 it runs an older release of hamgr", "h4 0 input/output error"}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
