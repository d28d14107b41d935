package serve

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/coreos/go-systemd/v22/daemon"

	"github.com/hamgr/hamgr/internal/wait"
)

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
