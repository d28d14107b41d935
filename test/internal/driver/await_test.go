package driver

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/check"
)

var errUnreachable = errors.New("unreachable")

func TestAwaitProtectedWaitsForAllConditions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		failed := replyWith(guest(core.Protected, "h3", 2))
		failed.err = errUnreachable
		lab := fakeLab{replies: []reply{
			failed,
			replyWith(),
			replyWith(guest(core.Syncing, "h3", 3), guest(core.Protected, "h3", 4)),
			replyWith(guest(core.Protected, "h3", 1)),
			replyWith(guest(core.Protected, "h1", 5)),
			replyWith(guest(core.Protected, "h3", 6)),
		}}

		got, err := lab.driver(1).AwaitProtected(t.Context(), "h2", time.Minute, After(1), On("h3"))
		check.Must(t, err)
		if got.Generation != 6 {
			t.Errorf("got generation %d, want 6", got.Generation)
		}
	})
}

func TestAwaitProtectedGivesUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		lab := fakeLab{replies: []reply{replyWith(guest(core.Syncing, "h7", 1)), {err: errUnreachable}}}
		start := time.Now()

		_, err := lab.driver(4).AwaitProtected(t.Context(), "h2", time.Minute, On("h3"))
		if !errors.Is(err, errUnreachable) {
			t.Fatalf("got error %v, want %v", err, errUnreachable)
		}
		for _, want := range []string{"the guest is protected, on h3", "h7"} {
			if !strings.Contains(err.Error(), want) {
				t.Errorf("got error %q, want it to contain %q", err, want)
			}
		}
		if got, want := time.Since(start), 4*time.Minute; got != want {
			t.Errorf("gave up after %v, want %v", got, want)
		}
	})
}
