package main

import (
	"os"
	"os/signal"
	"syscall"
	"testing"

	"github.com/hamgr/hamgr/test/check"
)

func TestOnlyAnInterruptUnderSystemdMeansARestart(t *testing.T) {
	for _, c := range []struct {
		signal syscall.Signal
		socket string
		want   bool
	}{{syscall.SIGINT, "notify", true}, {syscall.SIGTERM, "notify", false}, {syscall.SIGINT, "", false}} {
		t.Setenv("NOTIFY_SOCKET", c.socket)
		ctx, stop := signal.NotifyContext(t.Context(), c.signal)
		restarts := watchForRestart()
		check.Must(t, syscall.Kill(os.Getpid(), c.signal))
		<-ctx.Done()
		if got := restarts(); got != c.want {
			t.Errorf("%+v: got %t", c, got)
		}
		stop()
	}
}
