package config

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/hamgr/hamgr/internal/durable"
	"github.com/hamgr/hamgr/internal/yamlfile"
)

// lastWorkingFile is a copy of the last configuration with which this node started successfully. It is in the data
// directory.
const lastWorkingFile = "settings.yaml"

// Run loads the configuration file at path, and calls run with it. If the file is invalid, or run fails before it calls
// Config.Works, Run falls back to the last working configuration and sets Config.Mistake to the reason. A typo must not
// leave the host's guests unprotected after its next reboot.
func Run(
	ctx context.Context, path, dataDir string, load func(path string) (Config, error), run func(Config) error,
) error {
	savedPath := filepath.Join(dataDir, lastWorkingFile)
	text, err := yamlfile.ReadFile(path) // load reports any error in more detail.
	if errors.Is(err, fs.ErrNotExist) {
		err = nil
	}
	c, failure := load(path)
	if failure == nil {
		started := false
		c.Works = func() error {
			started = true
			if err != nil {
				return err
			}
			return saveSettings(savedPath, text)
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
	last.Mistake = fmt.Sprintf("%v; hamgr is using the last working settings: fix %s and restart hamgr",
		failure, path)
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
