package image

import "testing"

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
