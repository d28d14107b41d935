package image

import (
	"context"
	"path/filepath"
	"testing"

	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/internal/storageid"
	"github.com/hamgr/hamgr/test/check"
)

func domainFromXML(t *testing.T, inner string) *libvirtxml.Domain {
	t.Helper()
	var d libvirtxml.Domain
	text := `<domain xmlns:qemu='http://libvirt.org/schemas/domain/qemu/1.0'><name>g1</name>` + inner + `</domain>`
	if err := d.Unmarshal(text); err != nil {
		t.Fatal(err)
	}
	return &d
}

var must = check.Must

// realTempDir returns a temporary directory under the name that the kernel reports for it.
func realTempDir(t *testing.T) string {
	t.Helper()
	dir, err := filepath.EvalSymlinks(t.TempDir())
	must(t, err)
	return dir
}

// stalledImage returns the path of an image whose storage does not answer, and a context that does not wait for it.
func stalledImage(t *testing.T) (context.Context, string) {
	t.Helper()
	path := t.TempDir() + "/stalled.raw"
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	_, err := storageid.Call(ctx, path, func() (any, error) {
		<-t.Context().Done()
		return nil, nil
	})
	wantError(t, err, "canceled")
	return ctx, path
}
