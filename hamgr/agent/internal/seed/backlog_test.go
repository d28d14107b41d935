package seed

import (
	"encoding/binary"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hamgr/hamgr/internal/wait"
	"github.com/hamgr/hamgr/storage/wire"
)

func TestOnlyTheFirstPassWaitsForCredit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := &backlogLimit{changed: make(chan struct{}, 1), received: make([]wire.Quota, 2)}
		grant := func(writes uint64) {
			l.grants.Store(&[]wire.Grant{{}, {Bulk: wire.Quota{Writes: writes, Bytes: 1}}})
			wait.Notify(l.changed)
		}
		hole := wire.Frame{Type: wire.TypeDisk, Payload: binary.BigEndian.AppendUint16(nil, 1)}
		hole.Payload = append(append(hole.Payload, 1), make([]byte, 21)...)
		want := func(what string, f wire.Frame, want time.Duration) {
			t.Helper()
			began := time.Now()
			if l.await(f); time.Since(began) != want {
				t.Errorf("%s: waited for %v, want %v", what, time.Since(began), want)
			}
		}

		want("before the first grant", hole, 0)
		grant(3)
		want("within the grant", hole, 0)
		time.AfterFunc(time.Millisecond, func() { grant(4) })
		want("at its end", hole, time.Millisecond)
		want("a confirmation", wire.Frame{Type: wire.TypeEnd, Epoch: noEpoch}, 0)
		want("without a new grant", hole, maxCreditWait)
		want("the end of the pass", wire.Frame{Type: wire.TypeEnd, Epoch: 7}, 0)
		want("in a later pass", hole, 0)
	})
}
