package serve

import (
	"context"
	"io"
	"log/slog"
	"os"
	"regexp"
	"time"

	"github.com/coreos/go-systemd/v22/daemon"
	"github.com/coreos/go-systemd/v22/journal"

	"github.com/hamgr/hamgr/hamgr/alarm"
	"github.com/hamgr/hamgr/hamgr/config"
	"github.com/hamgr/hamgr/hamgr/core"
)

// Log is the log of a node's process.
func Log(cfg config.Config) *slog.Logger {
	return slog.New(slog.NewTextHandler(logOutput(), &slog.HandlerOptions{Level: cfg.Level()})).With("node", cfg.Node)
}

// logOutput is where this process writes its log: the standard error.
func logOutput() io.Writer {
	if toJournal, err := journal.StderrIsJournalStream(); err == nil && toJournal {
		return priorities{os.Stderr}
	}
	return os.Stderr
}

// priorities writes lines with their priority before them, for journalctl -p: see sd-daemon(3).
type priorities struct{ to io.Writer }

// lineLevel finds the level after the time, as slog writes it.
var lineLevel = regexp.MustCompile(`^\S+ level=(ERROR|WARN|DEBUG)`)

// Write takes one line.
func (p priorities) Write(line []byte) (int, error) {
	priority := "<6>"
	if m := lineLevel.FindSubmatch(line); m != nil {
		priority = map[string]string{"ERROR": "<3>", "WARN": "<4>", "DEBUG": "<7>"}[string(m[1])]
	}
	n, err := p.to.Write(append([]byte(priority), line...))
	return max(0, n-len(priority)), err
}

// logEvent keeps an event longer than the cluster remembers it. What inspectors are told as bad news is a warning.
func logEvent(log *slog.Logger, e core.Event) {
	level := slog.LevelInfo
	if a, ok := alarm.From(e); ok && a.Details["status"] == "down" {
		level = slog.LevelWarn
	}
	log.Log(context.Background(), level, "event", "what", e.Kind, "domain", e.Domain, "host", e.Node, "target", e.Target, "generation", e.Generation, "cause", e.Cause)
}

// watch begins the watchdog. It goes on until stop is called, at the very end: a guest may still be restored while the
// rest of hamgr ends.
func (n *Node) watch() (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	over := make(chan struct{})
	go func() {
		defer close(over)
		watchdog(ctx, n.Log, func() {
			if check, ok := n.check.Load().(func()); ok {
				check()
			}
		})
	}()
	return func() { cancel(); <-over }
}

// watchdog tells systemd that hamgr goes on, for as long as check returns (WatchdogSec, sd_watchdog_enabled(3)). If it
// does not, systemd ends hamgr and starts it again: the writes of a guest to its disks wait for a hamgr that hangs, and
// not for one that is gone.
func watchdog(ctx context.Context, log *slog.Logger, check func()) {
	limit, err := daemon.SdWatchdogEnabled(false)
	if err != nil {
		log.Warn("could not enable the systemd watchdog", "err", err)
	}
	if limit == 0 {
		return
	}
	tick := time.NewTicker(limit / 4)
	defer tick.Stop()
	for {
		check()
		if _, err := daemon.SdNotify(false, daemon.SdNotifyWatchdog); err != nil {
			log.Warn("cannot notify systemd's watchdog, which may restart hamgr", "err", err)
		}
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
	}
}
