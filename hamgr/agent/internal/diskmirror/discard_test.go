package diskmirror

import (
	"reflect"
	"testing"

	"github.com/hamgr/hamgr/storage/nbd"
	"github.com/hamgr/hamgr/storage/wire"
	"github.com/hamgr/hamgr/test/check"
)

func TestDiscardZeroesWholeClusters(t *testing.T) {
	for _, c := range []struct {
		cluster, offset, length uint64
		want                    []wire.DiskWrite
	}{
		{0, 512, 1024, []wire.DiskWrite{{Offset: 512, Length: 1024}}},
		{4096, 512, 1024, nil},
		{4096, 512, 3584, nil},
		{4096, 4096, 4095, nil},
		{4096, 1, 8191, []wire.DiskWrite{{Offset: 4096, Length: 4096}}},
		{4096, 512, 8192, []wire.DiskWrite{{Offset: 4096, Length: 4096}}},
		{4096, 8192, 1024, []wire.DiskWrite{{Offset: 8192, Length: 1024}}}, // the last cluster is short
	} {
		q := newQueue(t.Context(), func(error) {})
		var to nbd.Discarder = lenientTarget{&target{queue: q, cluster: c.cluster, size: 9216}}
		check.Must(t, to.Discard(c.offset, c.length))
		if got := q.open().writes; !reflect.DeepEqual(got, c.want) {
			t.Errorf("%+v: got %v", c, got)
		}
	}
}
