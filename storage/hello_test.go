package storage

import (
	"errors"
	"testing"

	"github.com/hamgr/hamgr/storage/wire"
	"github.com/hamgr/hamgr/test/check"
)

func TestHelloReplacesThatOfAnAbandonedResync(t *testing.T) {
	l := newLife(t, (*life).protect)
	check.Must(t, errors.Join(helloIn(l.dir, stagingSuffix).Store(wire.Hello{Session: "b"}), l.describe()))
	l.wantExists(false, helloName+stagingSuffix)
}
