package serve

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"testing"
	"time"

	"github.com/hamgr/hamgr/test/check"
)

// systemd is where hamgr reports to it.
type systemd struct{ *net.UnixConn }

func listenAsSystemd(t *testing.T) systemd {
	t.Helper()
	path := filepath.Join(t.TempDir(), "notify")
	conn, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: path, Net: "unixgram"})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	conn.SetReadDeadline(time.Now().Add(time.Minute))
	t.Setenv("NOTIFY_SOCKET", path)
	return systemd{conn}
}

func (s systemd) read() (string, error) {
	buf := make([]byte, 100)
	n, err := s.Read(buf)
	return string(buf[:n]), err
}

// TestWatchdog: systemd hears of hamgr until the check hangs.
func TestWatchdog(t *testing.T) {
	systemd := listenAsSystemd(t)
	t.Setenv("WATCHDOG_USEC", "40000")
	t.Setenv("WATCHDOG_PID", strconv.Itoa(os.Getpid()))
	ctx, cancel := context.WithCancel(t.Context())
	hangs, over, checks := make(chan struct{}), make(chan struct{}), 0
	go func() {
		defer close(over)
		watchdog(ctx, slog.Default(), func() {
			if checks++; checks == 3 {
				check.Receive(t, hangs, "the test's answer")
			}
		})
	}()
	for i := range 3 {
		if i == 2 {
			systemd.SetReadDeadline(time.Now().Add(50 * time.Millisecond))
		}
		said, err := systemd.read()
		if i == 2 && !errors.Is(err, os.ErrDeadlineExceeded) || i < 2 && said != "WATCHDOG=1" {
			t.Errorf("message %d: %q, %v", i, said, err)
		}
	}
	cancel()
	close(hangs)
	check.Receive(t, over, "the watchdog ends")
}
