package diskmirror

import (
	"errors"
	"io"
	"syscall"
	"testing"

	"github.com/hamgr/hamgr/hamgr/domain/image"
)

// fakeHealth has the failure of each path.
type fakeHealth map[string]error

func (h fakeHealth) Failed(paths ...string) error   { return h[paths[0]] }
func (h fakeHealth) NoteFailure(path, cause string) { h[path] = errors.New(cause) }

func TestReadErrors(t *testing.T) {
	local := image.Disk{Image: image.Image{Path: "/ssd/a"}}
	for name, c := range map[string]struct {
		disk               image.Disk
		err                error
		failed, startsOver bool
	}{
		"an I/O error":       {local, syscall.EIO, true, false},
		"a lost connection":  {local, io.EOF, false, true},
		"a remaining export": {local, errExportStays, false, false},
		"an overlay":         {image.Disk{Image: local.Image, Backing: &image.Image{}}, syscall.EIO, false, false},
		"a network disk":     {image.Disk{Image: image.Image{Path: "rbd:a"}}, syscall.EIO, false, false},
	} {
		t.Run(name, func(t *testing.T) {
			m := &Mirror{ctx: t.Context(), health: fakeHealth{}, session: Session{Volumes: []image.Disk{c.disk}}}
			err := m.checkRead(0, c.err)
			if got := m.mayStartOver(err); !errors.Is(err, c.err) || got != c.startsOver {
				t.Errorf("got %v and start over %v, want %v and %v", err, got, c.err, c.startsOver)
			}
			if err := m.checkRead(0, nil); (err != nil) != c.failed || m.mayStartOver(err) == c.failed {
				t.Errorf("got %v for a later read that succeeds, want it to end the sync: %v", err, c.failed)
			}
		})
	}
}
