package driver

import (
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/check"
)

func TestFailPrimary(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		before := guest(core.Protected, "h1", 1)
		lab := fakeLab{replies: []reply{replyWith(before), replyWith(guest(core.Protected, "h3", 2))}}
		start := time.Now()

		got, err := lab.driver(1).FailPrimary(t.Context(), before, time.Minute, After(1))
		check.Must(t, err)
		if got.Guest.Primary != "h3" || !got.PoweredOff.Equal(start) {
			t.Errorf("got primary %s and a power-off at %v, want h3 and %v", got.Guest.Primary, got.PoweredOff, start)
		}
		if want := []string{"power off h1", "status h2", "status h2"}; !slices.Equal(lab.calls, want) {
			t.Errorf("got calls %q, want %q", lab.calls, want)
		}
	})
}

func TestFailPrimaryReportsErrors(t *testing.T) {
	before := guest(core.Protected, "h1", 1)
	labs := map[string]*fakeLab{
		"the power-off fails":         {hostErr: errUnreachable, replies: []reply{replyWith(before)}},
		"the backup host is not seen": {replies: []reply{{err: errUnreachable}}},
	}
	for name, lab := range labs {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				_, err := lab.driver(1).FailPrimary(t.Context(), before, time.Second)
				if !errors.Is(err, errUnreachable) {
					t.Errorf("got error %v, want %v", err, errUnreachable)
				}
			})
		})
	}
}
