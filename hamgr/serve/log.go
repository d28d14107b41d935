package serve

import (
	"context"
	"io"
	"log/slog"
	"os"
	"regexp"
	"slices"
	"sync"
	"time"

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
	text := slog.NewTextHandler(logOutput(), &slog.HandlerOptions{Level: level})
	return slog.New(withLogBudget(text)).With("node", cfg.Node)
}

// logOutput returns standard error, with priority prefixes if it is connected to systemd's journal.
func logOutput() io.Writer {
	if toJournal, err := journal.StderrIsJournalStream(); err == nil && toJournal {
		return priorityWriter{toJournald()}
	}
	return os.Stderr
}

const (
	// logPatience is how long the author of a line waits for the journal.
	logPatience = 20 * time.Millisecond
	// logBacklog is the number of lines that are kept while the journal accepts none. Later ones are dropped.
	logBacklog = 4096
)

var toJournald = sync.OnceValue(func() logQueue { return newLogQueue(os.Stderr) })

// logQueue keeps a journal whose disk stalls from blocking the daemon, which systemd's watchdog would then kill.
type logQueue chan queuedLine

type queuedLine struct {
	text    []byte
	written chan struct{}
}

// newLogQueue starts a goroutine that runs until the queue is closed.
func newLogQueue(to io.Writer) logQueue {
	q := make(logQueue, logBacklog)
	go func() {
		for line := range q {
			_, _ = to.Write(line.text) // There is nowhere to report an error.
			close(line.written)
		}
	}()
	return q
}

// Write waits for a journal that keeps up, so that the last line before an exit is not lost.
func (q logQueue) Write(text []byte) (int, error) {
	line, keepsUp := queuedLine{slices.Clone(text), make(chan struct{})}, len(q) == 0
	select {
	case q <- line:
	default:
	}
	if keepsUp {
		select {
		case <-line.written:
		case <-time.After(logPatience):
		}
	}
	return len(text), nil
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
	log.Log(context.Background(), level, eventMessage, "what", e.Kind, "domain", e.Domain, "host", e.Node,
		"target", e.Target, "generation", e.Generation, "cause", e.Cause)
}
