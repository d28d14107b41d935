package guestfile

import (
	"bytes"
	"strings"
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/test/check"
)

func TestWrittenFileChangesNothing(t *testing.T) {
	var text bytes.Buffer
	check.Must(t, FromStatus(site()).Write(&text))
	if got := planned(text.String(), true); got != "others []" || !strings.Contains(text.String(), "db1: {}") {
		t.Errorf("%s for\n%s", got, &text)
	}
}

func TestWrittenFileIsAlwaysAccepted(t *testing.T) {
	for name, change := range map[string]func(s *apiv1.Status){
		"a dependency was unprotected":    func(s *apiv1.Status) { s.Protections = s.Protections[1:] },
		"the hosts were removed":          func(s *apiv1.Status) { s.Nodes = nil },
		"the default epoch is a fraction": func(s *apiv1.Status) { s.Protections[0].Epoch = 12500 * time.Microsecond },
		"a guest is named null":           func(s *apiv1.Status) { s.Protections[1].Domain = "null" },
		"a guest is named 010":            func(s *apiv1.Status) { s.Protections[1].Domain = "010" },
		"nothing is protected":            func(s *apiv1.Status) { s.Protections = nil },
	} {
		s := site()
		change(&s)
		var text bytes.Buffer
		check.Must(t, FromStatus(s).Write(&text))
		f, err := Read(bytes.NewReader(text.Bytes()))
		var steps []Step
		if err == nil {
			steps, _, err = f.Plan(s, true)
		}
		if err != nil || len(steps) > 0 {
			t.Errorf("%s: got %v, %v, want no steps for\n%s", name, steps, err, &text)
		}
	}
}
