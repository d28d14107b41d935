package replication

import (
	"log/slog"
	"slices"
	"testing"

	"github.com/hamgr/hamgr/hamgr/core"
)

// causeRecorder notes the causes that are reported to the cluster.
type causeRecorder struct {
	Cluster
	causes []string
}

func (r *causeRecorder) Report(c core.Command, done func()) {
	r.causes = append(r.causes, c.Cause)
	done()
}

func TestFailingDiskRequestsAndTheirEndAreDescribed(t *testing.T) {
	cluster := &causeRecorder{}
	d := degradation{
		cluster: cluster, log: slog.New(slog.DiscardHandler),
		frozen:      func() string { return "" },
		unreachable: func() string { return "" }, network: func(string) string { return "" },
	}
	for _, cause := range []string{"they keep failing", ""} {
		d.diskErrors = func() string { return cause }
		d.report(core.Protection{Owner: core.Owner{Phase: core.Protected}}, "")
	}
	if want := []string{"they keep failing", "the guest's disk requests no longer fail"}; !slices.Equal(cluster.causes, want) {
		t.Errorf("got %q, want %q", cluster.causes, want)
	}
}

func TestLongFreezeAndItsEndAreDescribed(t *testing.T) {
	cluster, none := &causeRecorder{}, func() string { return "" }
	d := degradation{
		cluster: cluster, log: slog.New(slog.DiscardHandler),
		unreachable: none, diskErrors: none, network: func(string) string { return "" },
	}
	for _, cause := range []string{"they are frozen", ""} {
		d.frozen = func() string { return cause }
		d.report(core.Protection{Owner: core.Owner{Phase: core.Protected}}, "")
	}
	if want := []string{"they are frozen", "the guest's file systems are no longer frozen"}; !slices.Equal(cluster.causes, want) {
		t.Errorf("got %q, want %q", cluster.causes, want)
	}
}
