//go:build soak

package sim

import "testing"

// TestManyRebootsInTurn plays 2,000 more schedules in which guests return after reboots.
func TestManyRebootsInTurn(t *testing.T) { playFailbacks(t, 100, 2000) }
