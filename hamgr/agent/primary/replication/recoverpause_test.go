package replication

import (
	"errors"
	"strings"
	"testing"

	"libvirt.org/go/libvirt"

	"github.com/hamgr/hamgr/test/check"
)

// libvirt's test driver has no monitor, so the recovery fails after it has dealt with the pause.
func TestRecoveryEndsOnlyThePauseOfAMerge(t *testing.T) {
	for note, staysPaused := range map[string]bool{`<restraints paused="true"/>`: false, `<restraints/>`: true} {
		t.Run(note, func(t *testing.T) {
			h := sessionOfDefinedGuest(t, "test").link.node.Libvirt
			check.Must(t, h.WithDomain(t.Context(), "g1", "pause", func(d *libvirt.Domain) error {
				return errors.Join(d.Create(), d.Suspend(), d.SetMetadata(libvirt.DOMAIN_METADATA_ELEMENT,
					note, "hamgr-restraints", "urn:hamgr:restraints:1", libvirt.DOMAIN_AFFECT_LIVE))
			}))
			defer func() { check.Must(t, h.Destroy(t.Context(), "g1")) }()

			failure := RecoverGuest(t.Context(), h, "g1")
			if failure == nil || !strings.Contains(failure.Error(), "stop the checkpoints") {
				t.Errorf("got %v, want the failure of the monitor", failure)
			}
			if info, err := h.Inspect(t.Context(), "g1"); info.Paused() != staysPaused || err != nil {
				t.Errorf("got paused = %t (%v), want %t", info.Paused(), err, staysPaused)
			}
		})
	}
}
