package agent

import (
	"reflect"
	"testing"

	"github.com/hamgr/hamgr/hamgr/core"
)

func TestEachStalledPartIsListedOnce(t *testing.T) {
	nfs, ssd := core.Part{Name: "/nfs"}, core.Part{Name: "/ssd"}
	got := distinctParts(map[string]core.Part{"/ssd/a": ssd, "/nfs/b": nfs, "/nfs/c": nfs})
	if want := []core.Part{nfs, ssd}; !reflect.DeepEqual(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
