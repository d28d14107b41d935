//go:build soak

package vnf

import "testing"

// TestKillOften repeats TestKill many times.
func TestKillOften(t *testing.T) { kill(t, 100) }
