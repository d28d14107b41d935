package image

import (
	"context"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/qmp/mirror"
	"github.com/hamgr/hamgr/test/inject"
)

func TestStalledImageHasNoReader(t *testing.T) {
	withInterceptor(t, func(calls *interceptor) {
		h, path := moveHost(t), newFile(t, t.TempDir()+"/a.raw")
		ctx, giveUp := context.WithCancel(t.Context())
		defer giveUp()
		stall, end := context.WithCancel(t.Context())
		defer end()

		calls.during(t, func(c inject.Call) unix.Errno {
			if c.Path == path {
				giveUp()
				<-stall.Done()
			}
			return 0
		}, func() {
			_, err := readerOfAll(ctx, h, []mirror.Image{{Path: path}})
			wantError(t, err, "examine "+path)
		})
	})
}
