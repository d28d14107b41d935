package image

import (
	"errors"
	"testing"

	"libvirt.org/go/libvirt"

	"github.com/hamgr/hamgr/hamgr/domain/virt"
)

func TestJobDoesNotStartWhileItsThreadsAreUnknown(t *testing.T) {
	scan := guardedScan{host: moveHost(t), guest: "none", disk: "vda"}
	wantError(t, scan.Start(t.Context(), nil), virt.ErrNoDomain.Error())
}

func TestFailedBlockJobReleasesItsGuest(t *testing.T) {
	handle := startGuest(t, moveHost(t), fileDisk("vda", "/a.raw"))
	must(t, errors.Join(restraints{Paused: true}.write(handle), handle.Suspend()))
	host := &rawDiskHost{handle: handle, definition: domainFromXML(t,
		`<devices><disk type='file'><source file='/a.raw'/><target dev='vda'/><alias name='a'/></disk></devices>`)}
	wantError(t, runBlockJob(t.Context(), host, "mover", blockJob{disk: "vda"}), "not supported")
	if state, _, err := handle.GetState(); state != libvirt.DOMAIN_RUNNING {
		t.Errorf("got the state %v (%v), want a running guest", state, err)
	}
}
