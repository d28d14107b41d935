//go:build soak

package jobscan

import (
	"testing"

	"github.com/hamgr/hamgr/hamgr/internal/jobscan/blockjob"
)

func TestEveryQEMUSurvivesEventsDuringAScan(t *testing.T) {
	for _, v := range blockjob.Versions {
		t.Run(string(v), func(t *testing.T) { testEventsDuringAScan(t, v) })
	}
}
