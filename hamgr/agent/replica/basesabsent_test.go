package replica

import (
	"context"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/internal/durable"
	"github.com/hamgr/hamgr/storage/wire"
)

// recordImageAs changes what the host has recorded about the guest's own image.
func (c ownSite) recordImageAs(change func(*image.Own)) {
	record, err := image.LoadOwn(c.node.Libvirt, "u")
	must(c.t, err)
	change(&record.Images[0])
	must(c.t, durable.Record[image.OwnRecord](filepath.Join(c.node.DiskDir, "own", "u")).Store(record))
}

// hideImageFor makes the set-aside image disappear for a time. Call it in a bubble.
func (c ownSite) hideImageFor(d time.Duration, meanwhile func()) {
	must(c.t, os.Rename(c.aside, c.aside+".away"))
	time.AfterFunc(d, func() { must(c.t, os.Rename(c.aside+".away", c.aside)) })
	meanwhile()
	time.Sleep(d + time.Second)
}

func onItsOwnMount(o *image.Own) { o.ID.Mount = filepath.Dir(o.Aside) }

func TestReplicaInRestartModeIsGivenUpWhileItsBaseIsAbsent(t *testing.T) {
	asVolume := func(o *image.Own) { o.ID.Mount = "" } // Its volume group may only be inactive.
	for name, test := range map[string]struct {
		record           func(*image.Own)
		absent           time.Duration
		standby, givenUp bool
	}{
		"an unmounted share":    {record: onItsOwnMount, absent: time.Minute, givenUp: true},
		"a removed volume":      {record: asVolume, absent: time.Minute, givenUp: true},
		"a remount":             {record: onItsOwnMount, absent: 20 * time.Second},
		"a standby has it open": {record: onItsOwnMount, absent: time.Minute, standby: true},
	} {
		t.Run(name, func(t *testing.T) {
			c := newOwnSite(t)
			r := c.openSession("b", vda(64, 1), c.move.Moment())
			c.recordImageAs(test.record)
			r.hello.Boot = !test.standby
			stream, endStream := r.stream, r.endStream
			synctest.Test(t, func(t *testing.T) {
				r.stream, r.endStream = context.WithCancelCause(t.Context())
				go r.watchBases()
				time.Sleep(time.Minute + time.Second)
				c.hideImageFor(test.absent, func() {})
				if ended := r.stream.Err() != nil; ended != test.givenUp {
					t.Errorf("got an ended stream: %t, want %t", ended, test.givenUp)
				}
			})
			r.stream, r.endStream = stream, endStream

			if got := c.guest(); (got.Phase == core.Solo) != test.givenUp {
				t.Errorf("got the phase %s, want the replica to be given up: %t", got.Phase, test.givenUp)
			}
			if err := r.disks.Check(); err != nil {
				t.Errorf("got %v, want an intact copy", err)
			}
		})
	}
}

func TestRemountDoesNotCostTheBase(t *testing.T) {
	c := newOwnSite(t)
	c.recordImageAs(onItsOwnMount)
	synctest.Test(t, func(t *testing.T) {
		c.hideImageFor(5*time.Second+time.Millisecond, func() {
			if images, err := c.awaitOwnImages(t.Context(), wire.Hello{Domain: "g1", UUID: "u"}, nil); len(images) != 1 {
				t.Errorf("got %+v and %v, want the image", images, err)
			}
		})
	})
}
