package input

import (
	"testing"

	hosts "github.com/hamgr/hamgr/test/lab"
	"github.com/hamgr/hamgr/test/lab/labtest"
)

// TestCopiesOnItsKernel runs the test of all kinds of copies on a distribution's kernel, which may be newer than this
// machine's.
func TestCopiesOnItsKernel(t *testing.T) {
	t.Setenv(labtest.Only, "^TestEveryProtocol$")
	labtest.Run(t, hosts.UML)
}
