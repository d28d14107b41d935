package config

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"reflect"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/hamgr/hamgr/internal/yamlfile"
)

// reloadable lists the keys that a running node can change. Whatever uses one of them must read it from Live.Current,
// or be updated by the function that is passed to Live.Reload.
var reloadable = []string{
	"alarms", "inspector_url", "host_events", "epoch", "sync_mib_per_s", "verify_interval", "verify_mib_per_s",
	"log_level", "accept", "return_after",
}

// Reloadable reports whether a reload applies a top-level key. All other keys need a restart.
func Reloadable(key string) bool { return slices.Contains(reloadable, key) }

// Live is the configuration of a running node, which a reload can change. It is safe for concurrent use.
type Live struct {
	path, savedPath string
	load            func(path string) (Config, error)
	current         atomic.Pointer[Config]

	mu      sync.Mutex // serializes reloads, and guards the fields below
	working bool       // the node has started successfully
	text    []byte     // the newest file whose settings are all in effect
}

// Changes is the result of a reload.
type Changes struct {
	// Applied lists the keys whose new values are now in effect.
	Applied []string
	// NeedRestart lists the keys whose values in the file differ from those that the node has started with.
	NeedRestart []string
	// NotSaved is set if the file could not be saved as the last working configuration. It was applied regardless.
	NotSaved error
	// Warnings describes the settings in the file that are probably mistakes.
	Warnings []string
}

// Current returns the settings that are in effect.
func (l *Live) Current() Config { return *l.current.Load() }

// Level implements slog.Leveler.
func (l *Live) Level() slog.Level { return l.current.Load().Level() }

// Reload reads the file again, and calls apply with the settings that are then in effect. If the file is invalid, it
// returns the cause and changes nothing.
func (l *Live) Reload(apply func(Config)) (Changes, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	text, err := readText(l.path)
	if err != nil {
		return Changes{}, fmt.Errorf("configuration: %w", err)
	}

	file, err := l.load(l.path)
	if err != nil {
		return Changes{}, err
	}
	next := l.Current()
	changes := next.takeReloadable(file)
	next.ambiguous = file.ambiguous
	changes.Warnings = file.Warnings().Texts()
	if len(changes.NeedRestart) == 0 { // Otherwise, only a restart can show whether the file works.
		next.Mistake, l.text = "", text
		if l.working {
			changes.NotSaved = saveSettings(l.savedPath, text)
		}
	} else if next.Mistake != "" {
		next.Mistake = fmt.Sprintf("hamgr is using the last working value of %s: restart hamgr to apply %s",
			strings.Join(changes.NeedRestart, ", "), l.path)
	}

	l.current.Store(&next)
	apply(next)
	return changes, nil
}

// markStarted records that the node has started, and saves its configuration as the last working one.
func (l *Live) markStarted() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.working = true
	return saveSettings(l.savedPath, l.text)
}

// takeReloadable copies the reloadable settings from file, and lists all keys that differed.
func (c *Config) takeReloadable(file Config) (changes Changes) {
	if file.told { // The cluster has changed the managers, not the file.
		file.Managers = c.Managers
	}
	own, other := reflect.ValueOf(c).Elem(), reflect.ValueOf(file)
	for i := range own.NumField() {
		key, _, _ := strings.Cut(own.Type().Field(i).Tag.Get("yaml"), ",")
		switch {
		case key == "" || key == "-" || sameValue(own.Field(i), other.Field(i)):
		case Reloadable(key):
			own.Field(i).Set(other.Field(i))
			changes.Applied = append(changes.Applied, key)
		default:
			changes.NeedRestart = append(changes.NeedRestart, key)
		}
	}
	return changes
}

// sameValue compares two settings. An empty list or map equals a missing one.
func sameValue(a, b reflect.Value) bool {
	if kind := a.Kind(); (kind == reflect.Slice || kind == reflect.Map) && a.Len()+b.Len() == 0 {
		return true
	}
	return reflect.DeepEqual(a.Interface(), b.Interface())
}

// readText returns the contents of a configuration file. A missing file is empty; Load decides whether that is allowed.
func readText(path string) ([]byte, error) {
	text, err := yamlfile.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	return text, err
}
