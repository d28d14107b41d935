package config

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"path/filepath"

	"github.com/hamgr/hamgr/internal/durable"
)

// lastWorkingFile is a copy of the last configuration with which this node started successfully. It is in the data
// directory.
const lastWorkingFile = "settings.yaml"

// Run loads the configuration file at path, and calls run with it. If the file is invalid, or run fails before it calls
// Config.Works, Run falls back to the last working configuration and sets Config.Mistake to the reason. A typo must not
// leave the host's guests unprotected after its next reboot. Config.Live calls load again for each reload.
func Run(
	ctx context.Context, path, dataDir string, load func(path string) (Config, error), run func(Config) error,
) error {
	savedPath := filepath.Join(dataDir, lastWorkingFile)
	live := func(c Config, text []byte) *Live {
		l := &Live{path: path, savedPath: savedPath, load: load, text: text}
		l.current.Store(&c)
		return l
	}

	text, readErr := readText(path) // load reports any error in more detail.
	c, failure := load(path)
	if failure == nil {
		started := false
		c.Live = live(c, text)
		c.Works = func() error {
			started = true
			if readErr != nil {
				return readErr
			}
			return c.Live.markStarted()
		}
		failure = run(c)
		if failure == nil || started || ctx.Err() != nil {
			return failure
		}
	}

	old, err := os.ReadFile(savedPath)
	if err != nil || bytes.Equal(old, text) {
		return failure
	}
	last, err := load(savedPath)
	if err != nil {
		return failure
	}

	last.Mistake = fmt.Sprintf("%v; hamgr is using the last working settings: fix %s and reload hamgr",
		failure, path)
	last.Live = live(last, old)
	last.Live.working = true
	return run(last)
}

// saveSettings stores the configuration, unless the saved copy is identical.
func saveSettings(savedPath string, text []byte) error {
	if old, err := os.ReadFile(savedPath); err == nil && bytes.Equal(old, text) {
		return nil
	}
	if err := os.MkdirAll(filepath.Dir(savedPath), 0o711); err != nil { // QEMU must be able to reach disks below it.
		return err
	}
	return durable.Replace(savedPath, text)
}
