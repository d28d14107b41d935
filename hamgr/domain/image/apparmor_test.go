package image

import (
	"errors"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

// TestRemoveDenyRule uses the rules that libvirt 11.3 writes for a guest with an overlay.
func TestRemoveDenyRule(t *testing.T) {
	const before, denial, after = `  "/var/lib/hamgr/disks/g1/10/vda.qcow2" rwk,
  "/srv/vms/g1.raw" rk,
  # don't audit writes to readonly files
`, `  deny "/srv/vms/g1.raw" w,
`, `  deny "/srv/vms/g1.raw.old" w,
  "/srv/vms/g1.raw" rwk,
`
	if got, changed := removeDenyRule(before+denial+after, "/srv/vms/g1.raw"); got != before+after || !changed {
		t.Errorf("got changed = %v, want true, and these rules without the denial:\n%s", changed, got)
	}
	if got, changed := removeDenyRule(before+after, "/srv/vms/g1.raw"); got != before+after || changed {
		t.Errorf("got changed = %v, want false, and the same rules as before:\n%s", changed, got)
	}
}

func TestOnlyAMissingAppArmorProfileNeedsNoChange(t *testing.T) {
	for name, c := range map[string]struct {
		uuid string
		want error
	}{
		"no profile":            {uuid: "of-no-guest"},
		"an unreadable profile": {uuid: strings.Repeat("u", unix.PathMax), want: unix.ENAMETOOLONG},
	} {
		if err := allowWritesInAppArmor(t.Context(), c.uuid, "/srv/vms/g1.raw"); !errors.Is(err, c.want) {
			t.Errorf("%s: got %v, want %v", name, err, c.want)
		}
	}
}
