package serve

import (
	"context"
	"io"
	"log/slog"
	"os"
	"regexp"
	"sync"
	"time"

	"github.com/coreos/go-systemd/v22/daemon"
	"github.com/coreos/go-systemd/v22/journal"

	"github.com/hamgr/hamgr/hamgr/alarm"
	"github.com/hamgr/hamgr/hamgr/config"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/wait"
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

// startWatchdog runs the watchdog, with the function that was passed to Node.Check, until stop is called. Call stop
// last, because a guest may still be being restored while the rest of the daemon shuts down.
func (n *Node) startWatchdog() (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	wg.Go(func() {
		watchdog(ctx, n.Log, func() {
			if check, ok := n.check.Load().(func()); ok {
				check()
			}
		})
	})
	return func() {
		cancel()
		wg.Wait()
	}
}

// watchdog notifies systemd periodically, as long as check returns (WatchdogSec, sd_watchdog_enabled(3)). If check
// hangs, systemd kills and restarts the daemon. This matters because a guest's disk writes wait for a hung daemon, but
// not for a dead one.
func watchdog(ctx context.Context, log *slog.Logger, check func()) {
	limit, err := daemon.SdWatchdogEnabled(false)
	if err != nil {
		log.Warn("could not enable the systemd watchdog", "err", err)
	}
	if limit == 0 {
		return
	}
	for pause := time.Duration(0); wait.Sleep(ctx, pause) == nil; pause = limit / 4 {
		check()
		if _, err := daemon.SdNotify(false, daemon.SdNotifyWatchdog); err != nil {
			log.Warn("cannot notify systemd's watchdog, which may restart hamgr", "err", err)
		}
	}
}
