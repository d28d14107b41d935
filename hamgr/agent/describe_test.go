package agent

import (
	"errors"
	"slices"
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
)

// A protected guest counts as running, although libvirt shows it as paused during each checkpoint.
func TestAtCheckpoint(t *testing.T) {
	a := newAgent(t)
	a.newJob(a.told, core.Protection{Order: core.Order{Domain: "g1"}, Owner: core.Owner{Primary: "h1"}}, false)
	for _, c := range []struct {
		i    virt.Info
		want bool
	}{
		{virt.Info{Name: "g1", State: "paused"}, true},
		{virt.Info{Name: "g1", State: "paused", Reason: "by user"}, false},
		{virt.Info{Name: "g1", State: "shut off"}, false},
		{virt.Info{Name: "g2", State: "paused"}, false},
	} {
		if got := a.atCheckpoint(c.i); got != c.want {
			t.Errorf("%s, %s %s: got %v, want %v", c.i.Name, c.i.State, c.i.Reason, got, c.want)
		}
	}
}

func TestDisksOfAGuestThatIsOffAreDescribed(t *testing.T) {
	const networkDisk = `<disk type="network" device="disk"><source protocol="rbd" name="pool/web1"/><target dev="vda"/></disk>`
	for name, c := range map[string]struct {
		disk       string
		wantShared []string
	}{
		"a file":         {disk: fileDisk("/images/web1.raw")},
		"a network disk": {disk: networkDisk, wantShared: []string{"vda (rbd)"}},
	} {
		t.Run(name, func(t *testing.T) {
			b := newBench(t)
			close(b.a.ready)
			b.define(c.disk)
			d, err := b.a.Domain(t.Context(), "web1", 0)
			b.must(err)
			if !d.Disks {
				t.Error("got a guest without disks, want one with a disk")
			}
			if !slices.Equal(d.SharedDisks, c.wantShared) {
				t.Errorf("got the shared disks %q, want %q", d.SharedDisks, c.wantShared)
			}
		})
	}
}

func TestFirstCheckpointsGiveNoEstimate(t *testing.T) {
	for epochs, want := range map[uint64]float64{enoughEpochs - 1: 0, enoughEpochs: 8} {
		if got := settledStats(apiv1.Stats{Epochs: epochs, PauseP50: 8}).PauseP50; got != want {
			t.Errorf("got a pause of %v ms after %d epochs, want %v", got, epochs, want)
		}
	}
}

func TestMeasuredSavingFollowsTheRequest(t *testing.T) {
	b := newBench(t)
	close(b.a.ready)
	stats := apiv1.Stats{PauseP50: 100, Steps: apiv1.CheckpointSteps{Saving: &apiv1.StepStats{P50: 19}}}
	if _, err := b.a.measuredSaving(t.Context(), "web1", nil, stats); !errors.Is(err, virt.ErrNoDomain) {
		t.Errorf("got %v for a missing guest, want %v", err, virt.ErrNoDomain)
	}
	b.define(`<disk type="file"><source file="/images/web1.raw"/><target dev="vda" bus="virtio"/></disk>`)
	for q, want := range map[*apiv1.TuneRequest]int{nil: 0, {}: 0, {LegacyVirtio: true}: 14} {
		if got, err := b.a.measuredSaving(t.Context(), "web1", q, stats); err != nil || got != want {
			t.Errorf("%+v: got %d%% (%v), want %d%%", q, got, err, want)
		}
	}
}
