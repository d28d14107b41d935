package command

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"github.com/hamgr/hamgr/cmd/internal/dashboard"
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

func (a *App) console() *cobra.Command {
	var vnc bool
	var listen string
	c := &cobra.Command{
		Use: "console <guest>", Args: cobra.ExactArgs(1), ValidArgsFunction: a.completeOneProtected,
		Short: "Connect to a protected guest's serial console or display",
		Long: `Connect to the serial console of a protected guest, wherever it runs. Press Ctrl-] to leave. The console
reconnects after a move or a failover. Its output does not wait for checkpoints, so a failover can undo its last lines.
Do not use virsh console at the same time, because each would receive only a part of the output.

With --vnc, offer the guest's display to a VNC viewer on this machine until you press Ctrl-C. After a move or a
failover, connect the viewer again to the same address. On Linux, other local users cannot connect. Keys wait while the
guest is paused for a checkpoint. Viewers that connect directly to QEMU, such as virt-manager and Cockpit, lose them.`,
		Example: "  hamgr console web1\n  hamgr console web1 --vnc --listen 127.0.0.1:5901",
		RunE: func(cmd *cobra.Command, args []string) error {
			remote := remoteConsole{client: a.Client(), guest: args[0], vnc: vnc}
			if vnc {
				return a.serveDisplay(cmd.Context(), remote, listen)
			}
			if cmd.Flags().Changed("listen") {
				return apiv1.Failure(apiv1.CodeBadRequest, "", "--listen requires --vnc")
			}
			return a.attachSerial(cmd.Context(), remote, cmd.InOrStdin())
		},
	}

	c.Flags().BoolVar(&vnc, "vnc", false, "offer the display instead of the serial console")
	c.Flags().StringVar(&listen, "listen", "127.0.0.1:0", "loopback address and port, or path of a socket, for --vnc")
	return c
}

// attachSerial connects the terminal to the guest until the user leaves, the input ends or the guest is off.
func (a *App) attachSerial(ctx context.Context, remote remoteConsole, in io.Reader) error {
	session, err := remote.open(ctx)
	if err != nil {
		return err
	}
	if f, ok := in.(*os.File); ok && isTerminal(f) {
		before, err := term.MakeRaw(int(f.Fd()))
		if err != nil {
			return err
		}
		defer func() { _ = term.Restore(int(f.Fd()), before) }()
	}

	ctx, leave := context.WithCancel(ctx)
	defer leave()
	keys := readChunks(ctx, in, leave)
	notify := func(text string) { fmt.Fprint(unfiltered(a.ErrOut), "\r\n[", singleLine(text), "]\r\n") }
	for {
		notify("connected to " + remote.guest + " on " + session.Node + "; press Ctrl-] to leave")
		if err = remote.relay(ctx, session.ID, keys, a.Out); err == nil || ctx.Err() != nil {
			return nil
		}
		if !errors.As(err, new(*apiv1.Error)) { // The problem is on this machine.
			return err
		}

		notify(err.Error() + "; reconnecting")
		off := false
		wait.Within(ctx, reconnectTimeout, pollInterval, func() bool {
			if session, err = remote.open(ctx); err == nil || exitCode(err) == exitNotFound {
				return true
			}
			p, _ := a.guestStatus(ctx, remote.guest)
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

// serveDisplay connects each local viewer to the guest's current host, until ctx ends.
func (a *App) serveDisplay(ctx context.Context, remote remoteConsole, address string) error {
	listener, err := a.listenLocally(address)
	if err != nil {
		return err
	}
	defer listener.Close()
	defer context.AfterFunc(ctx, func() { listener.Close() })()

	trial, err := remote.open(ctx)
	if err != nil {
		return err
	}
	remote.close(ctx, trial.ID)
	err = a.Print(map[string]string{"address": listener.Addr().String()}, func(w io.Writer) {
		fmt.Fprintf(w, "the display of %s is at %s; press Ctrl-C to stop\n", remote.guest, listener.Addr())
	})

	for err == nil {
		var viewer net.Conn
		if viewer, err = listener.Accept(); err == nil {
			go a.serveViewer(ctx, remote, viewer)
		}
	}

	if ctx.Err() != nil {
		return nil
	}
	return err
}

func (a *App) serveViewer(ctx context.Context, remote remoteConsole, viewer net.Conn) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer viewer.Close()
	remote.unsent = &unsentInput{}
	input := readChunks(ctx, viewer, nil)
	session, err := remote.open(ctx)
	if err == nil {
		err = remote.relay(ctx, session.ID, input, viewer)
	}
	for hasCode(err, apiv1.CodeMoving) && !remote.unsent.unknown && !remote.unsent.split {
		a.warnf("%v", err)
		if half, ok := viewer.(interface{ CloseWrite() error }); ok {
			_ = half.CloseWrite()
		}
		err = remote.follow(ctx, input)
	}
	if err != nil && ctx.Err() == nil {
		a.warnf("a viewer was disconnected: %v", err)
	}
}

// listenLocally refuses any address that other machines could reach, because the display may have no password.
func (a *App) listenLocally(address string) (net.Listener, error) {
	if strings.Contains(address, "/") {
		listener, err := net.Listen("unix", address)
		if err != nil {
			return nil, err
		}
		if err := os.Chmod(address, 0o600); err != nil {
			return nil, errors.Join(err, listener.Close())
		}
		return listener, nil
	}

	at, err := netip.ParseAddrPort(strings.Replace(address, "localhost:", "127.0.0.1:", 1))
	if err != nil || !at.Addr().IsLoopback() {
		return nil, apiv1.Failure(apiv1.CodeBadRequest, "use an address such as 127.0.0.1:5901, or ./vnc.sock",
			"invalid --listen %q: must be a loopback address with a port, or a path", address)
	}

	listener, err := net.Listen("tcp", at.String())
	if err != nil {
		return nil, err
	}
	users := []int{os.Getuid()}
	if uid, err := strconv.Atoi(os.Getenv("SUDO_UID")); err == nil {
		users = append(users, uid)
	}
	refused := func(uid int) { a.warnf("refused a viewer of the local user %d", uid) }
	return dashboard.RestrictLocalUsers(listener, users, refused), nil
}
