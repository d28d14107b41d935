package load

import (
	"testing"
	"testing/synctest"
	"time"
)

// A counter's rate does not depend on how long its responses are held.
func TestGrowthIgnoresHeldResponses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began, held := time.Now(), time.Second
		got, err := Client{Duration: time.Second}.steadyGrowth(t.Context(), time.Second, func() (float64, error) {
			held *= 2
			defer time.Sleep(held)
			return 7 * time.Since(began).Seconds(), nil
		})
		if got != 7 || err != nil {
			t.Errorf("got %v per second and error %v, want 7", got, err)
		}
	})
}
