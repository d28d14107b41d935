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

// lastGood has the settings with which this node has worked last. It is beside the cluster's log.
const lastGood = "settings.yaml"

// Run runs a node with the settings of a file, which load reads. If there is a mistake in them, or if the node does not start with them, it runs with
// those with which it has worked last, and Config.Mistake says why: a typing error must not keep the host's guests without protection after its
// next reboot.
func Run(ctx context.Context, path, dataDir string, load func(path string) (Config, error), run func(Config) error) error {
	kept := filepath.Join(dataDir, lastGood)
	text, err := yamlfile.ReadFile(path) // load says what is wrong with it
	if errors.Is(err, fs.ErrNotExist) {
		err = nil
	}
	c, mistake := load(path)
	if mistake == nil {
		works := false
		c.Works = func() error {
			works = true
			if err != nil {
				return err
			}
			return keep(kept, text)
		}
		if mistake = run(c); mistake == nil || works || ctx.Err() != nil {
			return mistake
		}
	}
	old, err := os.ReadFile(kept)
	if err != nil || bytes.Equal(old, text) {
		return mistake
	}
	last, err := load(kept)
	if err != nil {
		return mistake
	}
	last.Mistake = fmt.Sprintf("%v; hamgr is using the last working settings: fix %s and restart hamgr", mistake, path)
	return run(last)
}

// keep writes the settings if they are others than those that are kept.
func keep(kept string, text []byte) error {
	if old, err := os.ReadFile(kept); err == nil && bytes.Equal(old, text) {
		return nil
	}
	if err := os.MkdirAll(filepath.Dir(kept), 0o711); err != nil { // QEMU passes through to its disks
		return err
	}
	return durable.Replace(kept, text)
}
