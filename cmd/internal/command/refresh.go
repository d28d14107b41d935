package command

import (
	"context"
	"fmt"
	"time"

	"github.com/hamgr/hamgr/internal/wait"
)

// WatchInterval is the time between two refreshes with --watch.
const WatchInterval = time.Second

// RepeatIf calls show once, or, with watch, every second until ctx ends.
func RepeatIf(ctx context.Context, watch bool, show func() error) error {
	for {
		if err := show(); err != nil || !watch {
			return err
		}
		if wait.Sleep(ctx, WatchInterval) != nil {
			return nil
		}
	}
}

// ClearScreen clears the terminal before a --watch command prints its next update.
func (a *App) ClearScreen(watch bool) {
	if watch && !a.JSON() && CanRedraw(a.Out) {
		fmt.Fprint(a.Out, "\x1b[H\x1b[2J") // cursor home, erase display (ECMA-48 CUP and ED)
	}
}
