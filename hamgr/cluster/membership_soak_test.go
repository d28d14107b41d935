//go:build soak

package cluster

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"testing"
)

var firstSeed = flag.Uint64("seed", uint64(rand.Uint32()), "the seed of the first membership schedule")

func TestLongMembershipSchedules(t *testing.T) {
	for seed := *firstSeed; seed < *firstSeed+10; seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) { runSchedule(t, seed, 60) })
	}
}
