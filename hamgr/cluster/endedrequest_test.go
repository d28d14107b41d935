package cluster

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
)

func TestEarlierSuccessIsNotCalledAFailure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newTestedHosts()
		h.finish(t, nil)
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		if got := h.Test(ctx, h.state, h.guest, "h2"); !got.Pending || strings.Contains(got.Why, "failed") {
			t.Errorf("got %+v, want a pending test start", got)
		}
	})
}
