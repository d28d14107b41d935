package command

import (
	"context"
	"fmt"
	"time"

	"github.com/hamgr/hamgr/internal/wait"
)

const watchInterval = time.Second

// repeatIf calls show once, or, with watch, every second until ctx ends.
func repeatIf(ctx context.Context, watch bool, show func() error) error {
	for {
		if err := show(); err != nil || !watch {
			return err
		}
		if wait.Sleep(ctx, watchInterval) != nil {
			return nil
		}
	}
}

// clearScreen clears the terminal before a --watch command prints its next update.
func (a *App) clearScreen(watch bool) {
	if watch && !a.JSON() && canRedraw(a.Out) {
		fmt.Fprint(a.Out, "\x1b[H\x1b[2J") // cursor home, erase display (ECMA-48 CUP and ED)
	}
}
