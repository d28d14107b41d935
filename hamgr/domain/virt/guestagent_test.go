package virt

import (
	"context"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/internal/safetext"
	"github.com/hamgr/hamgr/test/check"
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

// libvirt's test driver has no guest agents.
func TestGuestIsNotFrozenWithoutAnAnswer(t *testing.T) {
	h, err := Open(t.Context(), "test:///default")
	check.Must(t, err)
	defer h.Close()
	for _, ask := range []func(context.Context, string) (bool, error){h.Frozen, h.PollFrozen} {
		if frozen, err := ask(t.Context(), "test"); frozen || err == nil {
			t.Errorf("got %t and %v, want only an error", frozen, err)
		}
	}
}
