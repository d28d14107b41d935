package console

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"golang.org/x/term"

	"github.com/hamgr/hamgr/cmd/internal/command"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/wait"
)

const (
	// consoleEscape is Ctrl-], as in virsh and telnet.
	consoleEscape = 0x1d
	// reconnectTimeout is how long a serial console tries to find its guest again.
	reconnectTimeout = 2 * time.Minute
)

// attachSerial connects the terminal to the guest until the user leaves, the input ends or the guest is off.
func (a *app) attachSerial(ctx context.Context, remote remoteConsole, in io.Reader) error {
	session, err := remote.open(ctx)
	if err != nil {
		return err
	}
	if f, ok := in.(*os.File); ok && command.IsTerminal(f) {
		before, err := term.MakeRaw(int(f.Fd()))
		if err != nil {
			return err
		}
		defer func() { _ = term.Restore(int(f.Fd()), before) }()
	}

	ctx, leave := context.WithCancel(ctx)
	defer leave()
	keys := readChunks(ctx, in, leave)
	notify := func(text string) {
		fmt.Fprint(command.Unfiltered(a.ErrOut), "\r\n[", command.SingleLine(text), "]\r\n")
	}
	for {
		notify("connected to " + remote.guest + " on " + session.Node + "; press Ctrl-] to leave")
		if err = remote.relay(ctx, session.ID, keys, a.Stdout()); ctx.Err() != nil {
			return nil
		}
		if !errors.As(err, new(*apiv1.Error)) { // The input has ended, or the problem is on this machine.
			return err
		}

		notify(err.Error() + "; reconnecting")
		off := false
		wait.Within(ctx, reconnectTimeout, command.PollInterval, func() bool {
			if session, err = remote.open(ctx); err == nil || command.ExitCode(err) == command.ExitNotFound {
				return true
			}
			p, _ := a.GuestStatus(ctx, remote.guest)
			off = p.Phase == core.Off
			return off || apiv1.AsError(err).Code == apiv1.CodeForbidden
		})

		if off {
			notify(remote.guest + " is off")
		}
		if off || ctx.Err() != nil {
			return nil
		}
		if err != nil {
			return err
		}
	}
}
