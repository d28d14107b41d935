package replication

import (
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
)

func TestOnlyTheNewestDisksAreReplicated(t *testing.T) {
	notRecorded, outdated := fmt.Errorf("%w: no space", image.ErrNotRecorded), apiv1.GuestDisks{Elsewhere: "h2"}
	for _, c := range []struct {
		name    string
		disks   apiv1.GuestDisks
		err     error
		refused bool
	}{
		{name: "newest"},
		{name: "newest, but not recorded", err: notRecorded},
		{name: "unknown", err: io.ErrUnexpectedEOF, refused: true},
		{name: "outdated", disks: outdated, refused: true},
		{name: "outdated, and not recorded", disks: outdated, err: notRecorded, refused: true},
	} {
		t.Run(c.name, func(t *testing.T) {
			if err := refuseOutdated(core.Protection{}, c.disks, c.err); (err != nil) != c.refused {
				t.Errorf("got %v, want a refusal: %t", err, c.refused)
			}
		})
	}
}

func TestGuestWhoseDisksCannotBeCheckedIsRefused(t *testing.T) {
	f := newFixture(t, core.ModeRestart)
	f.useTestDriver(t)
	if err := checkGuest(f.link); !errors.Is(err, virt.ErrNoDomain) {
		t.Errorf("got %v, want %v", err, virt.ErrNoDomain)
	}
}

func TestDefinitionIsReadAgainBeforeTheMirror(t *testing.T) {
	f := newFixture(t, core.ModeRestart)
	f.useTestDriver(t)
	if err := recheckDefinition(f.link); !errors.Is(err, virt.ErrNoDomain) {
		t.Errorf("got %v, want %v", err, virt.ErrNoDomain)
	}
	f.link.policy.Domain = "test"
	if err := recheckDefinition(f.link); err == nil || !strings.Contains(err.Error(), "its domain type is test") {
		t.Errorf("got %v, want a refusal of the current definition", err)
	}
}

func TestGuestThatIsOffNeedsTheDefinitionOfItsNewestDisks(t *testing.T) {
	redefined := apiv1.GuestDisks{Disks: []apiv1.DiskFile{{Target: "vda", Newest: "/new", Defined: "/old"}}}
	for phase, refused := range map[core.Phase]bool{core.Off: true, core.Solo: false} {
		if err := refuseOutdated(core.Protection{Owner: core.Owner{Phase: phase}}, redefined, nil); (err != nil) != refused {
			t.Errorf("%s: got %v, want a refusal: %t", phase, err, refused)
		}
	}
}
