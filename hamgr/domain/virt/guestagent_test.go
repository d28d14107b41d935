package virt

import (
	"strings"
	"testing"

	"github.com/hamgr/hamgr/internal/safetext"
)

func TestAgentReplyCausesOnlyShortErrors(t *testing.T) {
	if got, err := parseAgentReply[int64](`{"return":12}`); got != 12 || err != nil {
		t.Errorf("got %d (%v), want 12", got, err)
	}
	for name, reply := range map[string]string{
		"a long number": `{"return":` + strings.Repeat("1", 10_000) + `}`,
		"a long reply":  `{"return":12,"padding":"` + strings.Repeat("x", maxAgentReply) + `"}`,
		"no value":      `{}`,
		"no JSON":       `{`,
	} {
		if _, err := parseAgentReply[int64](reply); err == nil || len(err.Error()) > 2*safetext.MaxForeign {
			t.Errorf("%s: got %.700v, want a short error", name, err)
		}
	}
}
