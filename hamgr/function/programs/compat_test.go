package programs

import (
	"errors"
	"testing"

	"github.com/hamgr/hamgr/hamgr/hosts"
)

func TestFunctionsAreStillAnAgent(t *testing.T) {
	fromAgent := errors.New("the agent's error")
	var agent hosts.Agent = &Functions{agent: hosts.Failing(fromAgent)} //nolint:staticcheck // tests the old interface
	if _, err := agent.Guests(t.Context()); !errors.Is(err, fromAgent) {
		t.Errorf("got %v, want %v", err, fromAgent)
	}
}
