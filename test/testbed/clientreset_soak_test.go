//go:build soak

package testbed

import (
	"errors"
	"fmt"
	"io"
	"syscall"
	"testing"
	"time"
)

// TestClientsNoticeABoot checks that an idle client's connection is reset once the guest has booted on its backup host.
func TestClientsNoticeABoot(t *testing.T) {
	b := use(t)
	r := startForRestart(t, b, false)
	tell(t, b, "h1", "protect", "g1", "--mode", "restart")
	p := protectedNow(t, b)
	conn, err := b.dialFromClient(t.Context(), "tcp", guestAddr+":7000")
	must(t, err)
	defer conn.Close()
	must(t, conn.(interface{ SetKeepAlive(bool) error }).SetKeepAlive(false))
	awaitOn(t, b, p.Backup, fmt.Sprintf("grep -qr '%s' %s/connections", conn.LocalAddr(), DataDir))
	r.losesHost(t, p)
	answered := time.Now()
	must(t, conn.SetDeadline(answered.Add(time.Minute)))
	if _, err := io.ReadAll(conn); !errors.Is(err, syscall.ECONNRESET) {
		t.Errorf("got error %v, want %v", err, syscall.ECONNRESET)
	}
	t.Logf("it was reset at most %v after the guest answered", time.Since(answered))
	b.endDisks(t)
}
