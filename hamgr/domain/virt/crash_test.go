package virt

import (
	"encoding/json"
	"os"
	"testing"

	"github.com/hamgr/hamgr/qmp"
	"github.com/hamgr/hamgr/qmp/qmptest"
)

func TestRestorePanicAction(t *testing.T) {
	for onCrash, want := range map[string]string{"preserve-running": `set-action {"panic":"none"}`, "preserve": ""} {
		var got string
		monitor := qmptest.NewMonitor(func(command string, args json.RawMessage, _ []*os.File) (any, error) {
			got += command + " " + string(args)
			return struct{}{}, nil
		})
		must(t, restorePanicAction(t.Context(), qmp.New(monitor), onCrash))
		if got != want {
			t.Errorf("%s: got the commands %q, want %q", onCrash, got, want)
		}
	}
}
