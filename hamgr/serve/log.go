package serve

import (
	"context"
	"io"
	"log/slog"
	"os"
	"regexp"

	"github.com/coreos/go-systemd/v22/journal"

	"github.com/hamgr/hamgr/hamgr/alarm"
	"github.com/hamgr/hamgr/hamgr/config"
	"github.com/hamgr/hamgr/hamgr/core"
)

// Log returns the logger of a node's process.
func Log(cfg config.Config) *slog.Logger {
	var level slog.Leveler = cfg.Level()
	if cfg.Live != nil {
		level = cfg.Live
	}
	return slog.New(slog.NewTextHandler(logOutput(), &slog.HandlerOptions{Level: level})).With("node", cfg.Node)
}

// logOutput returns standard error, with priority prefixes if it is connected to systemd's journal.
func logOutput() io.Writer {
	if toJournal, err := journal.StderrIsJournalStream(); err == nil && toJournal {
		return priorityWriter{os.Stderr}
	}
	return os.Stderr
}

// priorityWriter prefixes each log line with its syslog priority, so that journalctl -p works (see sd-daemon(3)).
type priorityWriter struct{ to io.Writer }

// lineLevel matches the level, which slog writes after the time.
var lineLevel = regexp.MustCompile(`^\S+ level=(ERROR|WARN|DEBUG)`)

// Write expects exactly one line per call, as slog provides.
func (p priorityWriter) Write(line []byte) (int, error) {
	priority := "<6>"
	if m := lineLevel.FindSubmatch(line); m != nil {
		priority = map[string]string{"ERROR": "<3>", "WARN": "<4>", "DEBUG": "<7>"}[string(m[1])]
	}
	n, err := p.to.Write(append([]byte(priority), line...))
	return max(0, n-len(priority)), err
}

// logEvent writes an event to the log, which outlasts the cluster's own history. Events that raise an alarm with the
// status "down" are logged as warnings.
func logEvent(log *slog.Logger, e core.Event) {
	level := slog.LevelInfo
	if a, ok := alarm.From(e); ok && a.Details["status"] == "down" {
		level = slog.LevelWarn
	}
	log.Log(context.Background(), level, "event", "what", e.Kind, "domain", e.Domain, "host", e.Node,
		"target", e.Target, "generation", e.Generation, "cause", e.Cause)
}
