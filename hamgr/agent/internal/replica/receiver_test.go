package replica

import (
	"context"
	"errors"
	"strings"
	"testing"
)

// crowdedOwner has another domain with the name of every guest.
type crowdedOwner struct{ *cluster }

func (crowdedOwner) FreeName(_ context.Context, guest, uuid, _ string) error {
	return errors.New("the name of " + guest + " (" + uuid + ") is taken")
}

func TestSessionFirstFreesTheGuestsName(t *testing.T) {
	c := newCluster(t, false)
	c.owner = crowdedOwner{c}
	c.dial()
	if err := c.sendHello(); err == nil || !strings.Contains(err.Error(), "the name of g1 (u) is taken") {
		t.Errorf("got %v, want the owner's refusal", err)
	}
	if got := len(c.processes()); got > 0 {
		t.Errorf("got %d standbys, want none", got)
	}
}
