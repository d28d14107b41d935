//go:build soak

package blockjob

import (
	"testing"

	"github.com/hamgr/hamgr/hamgr/domain/blockjob/blockjobtest"
)

func TestEveryQEMUSurvivesEventsDuringAScan(t *testing.T) {
	for _, v := range blockjobtest.Versions {
		t.Run(string(v), func(t *testing.T) { testEventsDuringAScan(t, v) })
	}
}

func TestMarksOutlastACopyInEveryQEMU(t *testing.T) {
	for _, v := range blockjobtest.Versions {
		t.Run(string(v), func(t *testing.T) { testMarksOutlastACopy(t, v) })
		t.Run(string(v)+" after a pivot", func(t *testing.T) { testMarksAreNotCarriedAfterAPivot(t, v) })
	}
}
