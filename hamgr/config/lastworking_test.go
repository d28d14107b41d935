package config

import (
	"errors"
	"os"
	"strings"
	"testing"
)

// TestRunWithLast checks that a node falls back to its previous settings if the file is invalid or prevents the start,
// and reports the mistake with its location.
func TestRunWithLast(t *testing.T) {
	const good = "node: h1\naddr: 10.77.0.1\nmanagers: {h1: 10.77.0.1}\nsync_mib_per_s: 80\n"
	dir := t.TempDir()
	load := func(path string) (Config, error) {
		c, err := Load(path, t.TempDir())
		if err == nil {
			err = c.Validate()
		}
		return c, err
	}

	unusable := errors.New("no host has this address")
	ended := errors.New("it has worked, and ended")
	node := func(c Config) error {
		switch {
		case c.Second == "10.9.9.9":
			return unusable
		case c.Works != nil:
			if err := c.Works(); err != nil {
				t.Error(err)
			}
		}
		if c.SyncMiB != 80 {
			t.Errorf("it runs with %d MiB/s", c.SyncMiB)
		}
		if c.Mistake != "" {
			return errors.New(c.Mistake)
		}
		return ended
	}

	for _, c := range []struct {
		text string
		says []string // parts of the expected error, or nil for success
	}{
		// there are no previous settings
		{strings.ReplaceAll(good, "per_s:", "per_sec:"), []string{"no key sync_mib_per_sec"}},
		{good, nil},
		{strings.ReplaceAll(good, "per_s:", "per_sec:"),
			[]string{"line 4", "do you mean sync_mib_per_s?", "last working settings", "reload hamgr"}},
		{strings.ReplaceAll(good, "80", "0"),
			[]string{"line 4", "sync_mib_per_s: 0 MiB/s is out of range", "last working settings"}},
		{good + "second_addr: 10.9.9.9\n", []string{unusable.Error(), "last working settings"}},
		{good, nil},
	} {
		path := write(t, c.text)
		if c.says == nil {
			c.says = []string{ended.Error()}
		}
		err := Run(t.Context(), path, dir, load, node)
		for _, text := range c.says {
			if err == nil || !strings.Contains(err.Error(), text) {
				t.Errorf("%q does not say %q", err, text)
			}
		}
	}

	kept, err := os.ReadFile(dir + "/" + lastWorkingFile)
	if err != nil || string(kept) != good {
		t.Errorf("got the saved settings %q, %v, want %q", kept, err, good)
	}
}
