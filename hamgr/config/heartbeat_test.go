package config

import (
	"strings"
	"testing"
)

func TestHeartbeatSettings(t *testing.T) {
	for settings, want := range map[string]string{
		"min_timeout: 20s":                     "",
		"reboot_delay: 0s":                     "",
		"timeout: 10s":                         "",
		"timeout: 3s, second_path_timeout: 2s": "second_path_timeout",
		"timeout: 3s, restart_grace: 2s":       "restart_grace",
		"min_timeout: -1s":                     "min_timeout: -1s is less",
		"min_timeout: 500m":                    "min_timeout: 8h20m0s is more",
		"reboot_delay: -1s":                    "reboot_delay: -1s is less",
	} {
		c := good()
		if err := overlay(&c, "hamgr.yaml", []byte("heartbeat: {"+settings+"}")); err != nil {
			t.Fatal(err)
		}
		err := c.Validate()
		if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", settings, err, want)
		}
	}
}
