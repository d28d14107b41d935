package image

import (
	"os"
	"testing"

	"github.com/hamgr/hamgr/test/inject"
)

// A daemon may have been killed before it could flush the record of an image that it has set aside.
func TestRecordIsFlushedBeforeAnOverlayReliesOnIt(t *testing.T) {
	withInterceptor(t, func(calls *interceptor) {
		g := leftFile(t)
		must(t, g.setAside())
		calls.failing(t, inject.Call{Name: "flush", Path: ownDir(g.h)}, func() {
			wantError(t, g.setAside(), "flush the record")
		})

		must(t, os.RemoveAll(ownDir(g.h)))
		must(t, g.setAside())
	})
}
