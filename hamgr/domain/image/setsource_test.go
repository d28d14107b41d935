package image

import (
	"testing"

	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
)

// TestBackingStore checks that the XML names a raw backing image, because AppArmor allows only the files that it
// lists.
func TestBackingStore(t *testing.T) {
	for image, want := range map[Image]string{
		{Path: "/srv/vms/g1", Format: "raw", Inode: 5}: `<backingStore type="file"><format type="raw"/><source file="/srv/vms/g1"/><backingStore/></backingStore>`,
		{Path: "/srv/san/g1", Format: "raw"}:           `<backingStore type="block"><format type="raw"/><source dev="/srv/san/g1"/><backingStore/></backingStore>`,
		{Path: "/srv/vms/g1", Format: "qcow2"}:         "",
		{Path: "rbd:pool/image", Format: "raw"}:        "",
		{}:                                             "",
	} {
		if got := guestxml.Text(backingStore(image)); got != want {
			t.Errorf("%+v: got %s, want %s", image, got, want)
		}
	}
}
