//go:build soak

package rig

import (
	"errors"
	"testing"
	"time"
)

// TestMove moves a guest three times, and checks that every UDP request receives a response.
func TestMove(t *testing.T) {
	r, l := up(t, Options{}, 10*time.Millisecond)
	for range 3 {
		p, err := r.well(t.Context(), l, 0, some)
		if err == nil {
			_, err = r.Hamgr(t.Context(), "h3", "failover", "g1", "--yes")
		}
		if err == nil {
			_, err = r.well(t.Context(), l, p.Generation, many)
		}
		must(t, err)
	}
	rep, err := r.Check(r.Began)
	if err = errors.Join(err, rep.Err()); err != nil || rep.UDP.Nobody > 0 || rep.Restores != 3 {
		t.Errorf("got error %v, %d restores and the UDP result %+v, want three restores and no lost request",
			err, rep.Restores, rep.UDP)
	}
}
