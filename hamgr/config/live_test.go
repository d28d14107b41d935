package config

import (
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/test/check"
)

const minimalFile = "node: h1\naddr: 10.77.0.1\nmanagers: {h1: 10.77.0.1}\n"

// runningNode is a node that Run has started.
type runningNode struct {
	*testing.T
	*Live
	dir string
}

// runNode starts a node with the given file and data directory.
func runNode(t *testing.T, dir, text string) runningNode {
	n, identity := runningNode{T: t, dir: dir}, t.TempDir()
	load := func(path string) (Config, error) {
		c, err := Load(path, identity)
		if err != nil {
			return c, err
		}
		return c, c.Validate()
	}
	check.Must(t, Run(t.Context(), write(t, text), dir, load, func(c Config) error {
		if n.Live = c.Live; c.Works == nil {
			return nil
		}
		return c.Works()
	}))
	return n
}

// reload reloads minimalFile with additional lines, and compares the changed keys with two space-separated lists.
func (n runningNode) reload(lines, applied, needRestart string) Changes {
	n.Helper()
	check.Must(n, os.WriteFile(n.path, []byte(minimalFile+lines), 0o644))
	got, err := n.Reload(func(Config) {})
	check.Must(n, err)
	if !slices.Equal(got.Applied, strings.Fields(applied)) ||
		!slices.Equal(got.NeedRestart, strings.Fields(needRestart)) {
		n.Errorf("%q: got %+v, want %q applied and %q for a restart", lines, got, applied, needRestart)
	}
	return got
}

func (n runningNode) wantSaved(lines string) {
	n.Helper()
	if text, err := os.ReadFile(filepath.Join(n.dir, lastWorkingFile)); string(text) != minimalFile+lines {
		n.Errorf("the last working configuration is %q (%v), want it to end with %q", text, err, lines)
	}
}

func TestReloadAppliesOnlyReloadableKeys(t *testing.T) {
	n := runNode(t, t.TempDir(), minimalFile)
	n.reload("alarms: []\nshared_storage: []\nlog_level: INFO\n", "", "")
	n.reload("log_level: debug\n", "log_level", "")
	if n.Level() != slog.LevelDebug {
		t.Errorf("the log level is %v", n.Level())
	}
	n.wantSaved("log_level: debug\n")

	const mixed = "sync_mib_per_s: 80\nport: 7500\n"
	n.reload(mixed, "sync_mib_per_s log_level", "port")
	n.reload(mixed, "", "port")
	if c := n.Current(); c.SyncMiB != 80 || c.Port != Default().Port {
		t.Errorf("the node uses %d MiB/s and port %d", c.SyncMiB, c.Port)
	}
	n.wantSaved("log_level: debug\n") // The node may not be able to start with the new port.
}

func TestReloadRejectsAnInvalidFile(t *testing.T) {
	n := runNode(t, t.TempDir(), minimalFile)
	for lines, cause := range map[string]string{
		"sync_mib_per_s: 0\n":    "line 5: sync_mib_per_s",
		"sync_mib_per_sec: 80\n": "do you mean sync_mib_per_s?",
		"alarms: [\n":            n.path,
	} {
		check.Must(t, os.WriteFile(n.path, []byte(minimalFile+"log_level: debug\n"+lines), 0o644))
		_, err := n.Reload(func(Config) { t.Errorf("%q was applied", lines) })
		if err == nil || !strings.Contains(err.Error(), cause) || n.Level() != slog.LevelInfo {
			t.Errorf("%q: got %v and level %v, want %q", lines, err, n.Level(), cause)
		}
	}
	n.wantSaved("")
}

func TestReloadSucceedsIfTheCopyCannotBeSaved(t *testing.T) {
	n := runNode(t, t.TempDir(), minimalFile)
	n.savedPath = filepath.Join(n.path, "below-a-file")
	if got := n.reload("log_level: warn\n", "log_level", ""); got.NotSaved == nil {
		t.Error("the failure to save the file was not reported")
	}
}

func TestReloadEndsTheFallback(t *testing.T) {
	dir := t.TempDir()
	runNode(t, dir, minimalFile)
	n := runNode(t, dir, minimalFile+"log_levl: warn\n")
	n.reload("log_level: warn\nport: 7500\n", "log_level", "port")
	if mistake := n.Current().Mistake; !strings.Contains(mistake, "port: restart hamgr") {
		t.Errorf("the node reports %q", mistake)
	}
	n.reload("log_level: warn\n", "", "")
	if mistake := n.Current().Mistake; mistake != "" {
		t.Errorf("the node still reports %q", mistake)
	}
	n.wantSaved("log_level: warn\n")
}

func TestManagersFromTheClusterNeedNoRestart(t *testing.T) {
	started, file := Default(), Default()
	file.Managers, file.told = map[string]string{"h2": "10.77.0.2"}, true
	if got := started.takeReloadable(file); len(got.NeedRestart) > 0 {
		t.Errorf("got %+v, want no key that needs a restart", got)
	}
}

func TestEnumerationsIgnoreCase(t *testing.T) {
	c := runNode(t, t.TempDir(), minimalFile+`log_level: WARN
alarms: [{type: Webhook, url: "http://127.0.0.1/Path"}]
host_events: {Link.Down: MOVE}
switches: [{kind: OpenVSwitch, address: "tcp:127.0.0.1:6653"}]
`).Current()
	if c.Level() != slog.LevelWarn || c.HostEvents.For("Link.Down") != Move {
		t.Errorf("got level %v and policies %v", c.Level(), c.HostEvents)
	}
	if want := (Receiver{Type: "webhook", URL: "http://127.0.0.1/Path"}); c.Alarms[0] != want {
		t.Errorf("got %+v, want %+v", c.Alarms[0], want)
	}
}
