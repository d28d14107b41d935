package logs

import (
	"bytes"
	"log"
	"log/slog"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coreos/pkg/capnslog"
	"github.com/hashicorp/go-hclog"
)

func newLogger(level slog.Level) (*slog.Logger, *bytes.Buffer) {
	var out bytes.Buffer
	dropTime := func(_ []string, a slog.Attr) slog.Attr {
		if a.Key == slog.TimeKey {
			return slog.Attr{}
		}
		return a
	}
	return slog.New(slog.NewTextHandler(&out, &slog.HandlerOptions{Level: level, ReplaceAttr: dropTime})), &out
}

func TestLibrariesShareOneFormat(t *testing.T) {
	logger, out := newLogger(slog.LevelInfo)
	defer slog.SetDefault(slog.Default())
	RedirectGlobals(logger)

	raft := HCLog(logger, "raft", nil)
	raft.Info("entering follower state")
	raft.Named("wal").With("dir", "/d").Error("write failed", "servers", hclog.Fmt("%d of %d", 1, 3))
	capnslog.NewPackageLogger("example", "fileutil").Warningf("cannot preallocate %s", "a")
	log.Print("http: panic serving\ngoroutine 1")

	want := `level=ERROR msg="write failed" component=raft.wal dir=/d servers="1 of 3"
level=WARN msg="cannot preallocate a" component=fileutil
level=WARN msg="http: panic serving\ngoroutine 1"
`
	if out.String() != want {
		t.Errorf("got\n%swant\n%s", out, want)
	}
}

func TestDebugLevelShowsRaftProgress(t *testing.T) {
	logger, out := newLogger(slog.LevelDebug)
	HCLog(logger, "raft", nil).Info("election won")
	if want := "level=DEBUG msg=\"election won\" component=raft\n"; out.String() != want {
		t.Errorf("got %q, want %q", out, want)
	}
}

func TestThrottle(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var throttle Throttle
		allowed := 0
		for i := range 10 * maxThrottleKeys {
			if throttle.Allow(strconv.Itoa(i / 2)) {
				allowed++
			}
		}
		if allowed != maxThrottleKeys {
			t.Errorf("got %d messages, want %d", allowed, maxThrottleKeys)
		}
		time.Sleep(throttlePeriod) // on synctest's fake clock
		if !throttle.Allow("0") || throttle.Allow("0") {
			t.Error("after a minute: want exactly one more message for the key")
		}
	})
}
