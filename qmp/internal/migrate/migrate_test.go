package migrate

import (
	"encoding/json"
	"os"
	"testing"

	"github.com/hamgr/hamgr/qmp"
	"github.com/hamgr/hamgr/qmp/qmptest"
)

func TestDeprecatedQueryForKVMIsOnlyAFallback(t *testing.T) {
	for _, c := range []struct {
		refusal    error // of query-accelerators
		kvm, fails bool
	}{
		{nil, false, false},
		{&qmptest.Error{Class: "CommandNotFound"}, true, false},
		{&qmptest.Error{Class: "GenericError"}, false, true},
	} {
		monitor := qmptest.NewMonitor(func(command string, _ json.RawMessage, _ []*os.File) (any, error) {
			if command == "query-kvm" {
				return map[string]bool{"enabled": true, "present": true}, nil
			}
			return map[string]string{"enabled": "tcg"}, c.refusal
		})
		if kvm, err := HasKVM(t.Context(), qmp.New(monitor)); kvm != c.kvm || (err != nil) != c.fails {
			t.Errorf("%+v: got %v and error %v", c, kvm, err)
		}
	}
}
