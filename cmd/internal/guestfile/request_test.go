package guestfile

import (
	"reflect"
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
)

func TestFileDecidesEveryOption(t *testing.T) {
	q := Step{Guest: "web1"}.ProtectRequest()
	if q.Domain != "web1" || !reflect.DeepEqual(q.Explicit, apiv1.OptionKeys(apiv1.AllOptions())) {
		t.Errorf("got %+v, want a request for web1 in which all options are explicit", q)
	}
}

func TestRequestOfAGuestOmitsDefaults(t *testing.T) {
	guests := site().Protections
	if q := RequestOf(guests[0].Protection); q.Domain != "db1" || q.Mode != "" || q.EpochMS != 0 || q.Explicit != nil {
		t.Errorf("got %+v, want a request for db1 without options", q)
	}
	if q := RequestOf(guests[1].Protection); q.Mode != core.Checkpoint || q.EpochMS != 200 || q.Backup != "h2" {
		t.Errorf("got %+v, want the options of web1", q)
	}
}
