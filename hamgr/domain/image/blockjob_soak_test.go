//go:build soak

package image

import (
	"testing"

	"github.com/hamgr/hamgr/hamgr/internal/jobscan/blockjob"
)

func TestMoveSurvivesEveryInterruption(t *testing.T) {
	t.Run("qcow2", pivotScenario(blockjob.Qcow2).AtEachStep)
	t.Run("raw", pivotScenario(blockjob.Raw).AtEachStep)
}

func TestMergeSurvivesEveryInterruption(t *testing.T) {
	t.Run("used", pivotScenario(blockjob.Overlay).AtEachStep)
	t.Run("blank", pivotScenario(blockjob.BlankOverlay).AtEachStep)
}
