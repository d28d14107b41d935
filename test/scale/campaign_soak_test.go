//go:build soak

package scale

import (
	"flag"
	"math/rand/v2"
	"testing"
)

var (
	seed  = flag.Uint64("seed", 0, "of TestAtRandom; 0: any")
	steps = flag.Int("steps", 100, "of TestAtRandom")
)

// TestAtRandom replaces, adds and removes guests while guests and hosts fail. A seed determines the sequence of the
// steps, but not their timing.
func TestAtRandom(t *testing.T) {
	if *seed == 0 {
		*seed = rand.Uint64()
	}
	t.Logf("to repeat it: -seed=%d -steps=%d", *seed, *steps)
	c := begin(t, *seed, 2+int(*seed%2), int(*seed%3))
	c.happen(*steps)
	c.end()
}
