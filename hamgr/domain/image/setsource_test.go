package image

import (
	"testing"

	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
)

// TestBackingStore: AppArmor needs to know what an overlay lies over.
func TestBackingStore(t *testing.T) {
	for image, want := range map[Image]string{
		{Path: "/srv/vms/g1", Format: "raw", Inode: 5}: `<backingStore type="file"><format type="raw"/><source file="/srv/vms/g1"/><backingStore/></backingStore>`,
		{Path: "/srv/san/g1", Format: "raw"}:           `<backingStore type="block"><format type="raw"/><source dev="/srv/san/g1"/><backingStore/></backingStore>`,
		{Path: "/srv/vms/g1", Format: "qcow2"}:         "",
		{Path: "rbd:pool/image", Format: "raw"}:        "",
		{}:                                             "",
	} {
		if got := guestxml.Text(backingStore(image)); got != want {
			t.Errorf("%+v: %s", image, got)
		}
	}
}
