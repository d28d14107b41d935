package apiv1

import (
	"testing"
)

func TestResyncIsDescribedInWords(t *testing.T) {
	for want, r := range map[string]Resync{
		"full copy, because h2 had none": {Method: ResyncFull, Cause: "h2 had none"},
		"comparison of all data":         {Method: ResyncChecksum},
		"changed blocks only":            {Method: ResyncBitmap},
		"newer":                          {Method: "newer"},
	} {
		if got := r.Describe(); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
