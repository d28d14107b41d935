package storage

import (
	"errors"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/test/check"
)

func TestLabelThatIsSetIsNotWrittenAgain(t *testing.T) {
	l := newLife(t, (*life).protect)
	check.Must(t, errors.Join(SetCluster(l.dir, "c"), Record(l.dir, "vdc.raw")))
	check.Must(t, l.failing("rename .*", unix.EIO, func() error { return SetCluster(l.dir, "c") }))
}
