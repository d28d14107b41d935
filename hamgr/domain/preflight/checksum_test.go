package preflight

import (
	"testing"

	"github.com/hamgr/hamgr/internal/asuser/squash"
)

func TestPrivateMediumOnAShareWithRootSquash(t *testing.T) {
	squash.Run(t, func(share string) {
		got, err := new(checksumCache).describe(File{}, squash.File(t, share+"/cd.iso", []byte("data")), true)
		if got.Size != 4 || err != nil {
			t.Errorf("got %+v and %v, want a file of 4 bytes", got, err)
		}
	})
}
