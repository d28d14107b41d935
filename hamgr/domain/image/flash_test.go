package image

import (
	"testing"

	"github.com/hamgr/hamgr/hamgr/domain/virt"
)

func TestFlashIsNotLookedForWhileADiskIsStalled(t *testing.T) {
	ctx, path := stalledImage(t)
	d := domainFromXML(t, "<os><nvram>/vars.fd</nvram></os><devices>"+fileDisk("vda", path)+"</devices>")
	_, err := OpenFlash(ctx, moveHost(t), virt.Info{Name: "g1", Domain: d})
	wantError(t, err, "check the images of g1")
}
