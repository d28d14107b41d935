package standby

import (
	"errors"
	"os"
	"syscall"
	"testing"

	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/storage"
	"github.com/hamgr/hamgr/test/check"
)

// An administrator's chown -R of disk_dir changes the owner of a link into a pool, but not that of the image.
func TestImageInAPoolIsGivenToTheOwnerOfItsLink(t *testing.T) {
	check.NeedRoot(t)
	link, pool := t.TempDir()+"/vda.raw", t.TempDir()+"/g1"+storage.PoolSuffix
	data := pool + "/vda.raw"
	check.Must(t, errors.Join(os.Mkdir(pool, 0o711), os.WriteFile(data, nil, 0o600),
		os.Symlink(data, link), os.Lchown(link, 1234, 1234)))
	d := &libvirtxml.Domain{Name: "pooled", SecLabel: []libvirtxml.DomainSecLabel{{Model: "dac", Label: "+1234:+1234"}}}

	check.Must(t, prepareDisks(t.Context(), testHost(t), d, Spec{Disks: map[string]image.Image{"vda": {Path: link}}}))
	var st syscall.Stat_t
	if err := syscall.Stat(data, &st); st.Uid != 1234 {
		t.Errorf("got the owner %d (%v), want 1234", st.Uid, err)
	}
}
