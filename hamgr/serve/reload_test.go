package serve

import (
	"log/slog"
	"os"
	"testing"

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
