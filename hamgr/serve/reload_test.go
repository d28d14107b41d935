package serve

import (
	"log/slog"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/config"
	"github.com/hamgr/hamgr/test/check"
)

func TestRejectedReloadHasItsDetail(t *testing.T) {
	var mistake error
	load := func(string) (config.Config, error) { return config.Config{}, mistake }
	dir := t.TempDir()
	check.Must(t, os.WriteFile(dir+"/hamgr.yaml", nil, 0o600))
	var n Node
	n.Log = slog.New(slog.DiscardHandler)
	check.Must(t, config.Run(t.Context(), dir+"/hamgr.yaml", dir, load, func(c config.Config) error {
		n.Config = c
		return nil
	}))

	mistake = os.ErrInvalid
	_, err := liveSettings{&n}.Reload()
	if got := apiv1.AsError(err); got.Detail != apiv1.DetailInvalidConfig {
		t.Errorf("got %#v, want the detail %s", got, apiv1.DetailInvalidConfig)
	}
}

func TestSuspiciousSettingIsLoggedAtStart(t *testing.T) {
	dir := t.TempDir()
	cfg := config.Default()
	cfg.DataDir, cfg.Identity, cfg.Heartbeat.Timeout = dir, dir, time.Hour
	log, err := os.Create(dir + "/log")
	check.Must(t, err)
	defer log.Close()
	stderr := os.Stderr
	defer func() { os.Stderr = stderr }()
	os.Stderr = log
	t.Setenv("JOURNAL_STREAM", "")

	if Run(t.Context(), cfg, "test", fakeHost{}) == nil {
		t.Error("got no error, want one about the missing identity")
	}
	text, err := os.ReadFile(log.Name())
	if err != nil || !strings.Contains(string(text), "probably a mistake") {
		t.Errorf("got the log %q and %v, want a warning", text, err)
	}
}

func TestReloadReturnsItsWarnings(t *testing.T) {
	s, h1 := newSite(t)
	h2 := s.join(h1, "h2")
	file, path := h2.cfg, h2.cfg.DataDir+"/hamgr.yaml"
	check.Must(t, os.WriteFile(path, nil, 0o600))
	load := func(string) (config.Config, error) { return file, nil }
	check.Must(t, config.Run(t.Context(), path, file.DataDir, load, func(c config.Config) error {
		h2.cfg = c
		return nil
	}))
	h2.start()

	file.Heartbeat.RestartGrace = time.Hour
	got, err := h2.settings().Reload()
	if err != nil || !strings.Contains(strings.Join(got.Warnings, " "), "heartbeat.restart_grace") {
		t.Errorf("got %+v and %v, want a warning about the setting", got, err)
	}
}

func TestReturnAfterFollowsReloads(t *testing.T) {
	file, dir := config.Default(), t.TempDir()
	n := Node{Config: file}
	if got := n.returnAfter(); got != 10*time.Minute {
		t.Errorf("got the default %v, want ten minutes", got)
	}
	check.Must(t, os.WriteFile(dir+"/hamgr.yaml", nil, 0o600))
	load := func(string) (config.Config, error) { return file, nil }
	check.Must(t, config.Run(t.Context(), dir+"/hamgr.yaml", dir, load, func(c config.Config) error {
		n.Config = c
		return nil
	}))
	file.ReturnAfter = 0
	_, err := n.Config.Live.Reload(func(config.Config) {})
	if got := n.returnAfter(); err != nil || got != 0 {
		t.Errorf("got %v (%v) after the reload, want 0", got, err)
	}
}
