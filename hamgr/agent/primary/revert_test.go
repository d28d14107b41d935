package primary

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"libvirt.org/go/libvirt"

	"github.com/hamgr/hamgr/hamgr/agent/protocol"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/hamgr/domain/snapshot"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/test/check"
)

func TestGuestIsStartedOnlyOnceItsRevertHasEnded(t *testing.T) {
	for name, c := range map[string]struct {
		snapshot string
		noDisks  bool
		want     string
	}{
		"it is completed":        {snapshot: "old", want: "<nil>"},
		"it cannot be completed": {snapshot: "deleted", want: "g1 has no snapshot"},
		"no disk is replicated":  {snapshot: "deleted", noDisks: true, want: "<nil>"},
	} {
		t.Run(name, func(t *testing.T) {
			p := guestIn(core.Buffer, core.Recovering)
			p.ColdStart, p.Disks = true, !c.noDisks
			m := newJob(t, &fakeCluster{}, p).machine
			h, err := virt.Open(t.Context(), "test:///default")
			check.Must(t, err)
			defer h.Close()
			h.Images.Own, h.Log, m.node.Libvirt = t.TempDir(), m.node.Log, h

			check.Must(t, h.Define(t.Context(), testDomain))
			defer func() {
				check.Must(t, h.WithDomain(t.Context(), "g1", "remove", func(d *libvirt.Domain) error {
					_ = d.Destroy() // It may be off.
					return d.UndefineFlags(libvirt.DOMAIN_UNDEFINE_SNAPSHOTS_METADATA)
				}))
			}()
			check.Must(t, h.WithDomain(t.Context(), "g1", "take a snapshot of", func(d *libvirt.Domain) error {
				s, err := d.CreateSnapshotXML("<domainsnapshot><name>old</name></domainsnapshot>", 0)
				if err != nil {
					return err
				}
				return s.Free()
			}))
			check.Must(t, image.BeginRevert(t.Context(), h, image.Revert{Guest: "g1", Snapshot: c.snapshot}))

			failure := m.start(t.Context(), p)
			info, err := h.Inspect(t.Context(), "g1")
			check.Must(t, err)
			if !strings.Contains(fmt.Sprint(failure), c.want) || info.Running() != (failure == nil) {
				t.Errorf("got %v and a guest that is %s, want %q", failure, info.State, c.want)
			}
		})
	}
}

func TestQEMUOfASnapshotIsNotMistakenForAStartedGuest(t *testing.T) {
	h, err := virt.Open(t.Context(), "test:///default")
	check.Must(t, err)
	defer h.Close()
	wantState := func(phase core.Phase, ended bool, want protocol.Guest) {
		t.Helper()
		p := guestIn(core.Buffer, phase)
		p.Domain = "test" // the driver's own
		j := newJob(t, &fakeCluster{}, p)
		if j.node.Libvirt = h; ended {
			j.End(core.State{})
		}
		if got := j.machine.State(false); got != want {
			t.Errorf("%s, ended = %t: got the state %v, want %v", phase, ended, got, want)
		}
	}

	checked := errors.New("the states have been checked")
	change := snapshot.Change{Host: h, Guest: "test", Snapshot: apiv1.GuestSnapshot{Name: "a", External: true}}
	if _, err := change.Create(t.Context(), func(func() error) error {
		wantState(core.Recovering, false, protocol.Unknown)
		wantState(core.Recovering, true, protocol.Running)
		wantState(core.Solo, false, protocol.Running)
		return checked
	}); !errors.Is(err, checked) {
		t.Errorf("got %v, want %v", err, checked)
	}
	wantState(core.Recovering, false, protocol.Running)
}
