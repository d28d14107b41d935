//go:build soak

package input

import (
	"testing"

	hosts "github.com/hamgr/hamgr/test/lab"
	"github.com/hamgr/hamgr/test/lab/labtest"
)

// TestEncryptedWithAGuard needs Debian's server kernel, which has both ESP and nftables for IP.
func TestEncryptedWithAGuard(t *testing.T) {
	t.Setenv(labtest.Only, "^Test(Encrypted|Guard)$")
	labtest.Run(t, hosts.KVM)
}
