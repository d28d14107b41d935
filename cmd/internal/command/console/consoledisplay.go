package console

import (
	"context"
	"fmt"
	"io"
	"net"

	"github.com/hamgr/hamgr/cmd/internal/command"
	"github.com/hamgr/hamgr/hamgr/apiv1"
)

// serveDisplay connects each local viewer to the guest's current host, until ctx ends.
func (a *app) serveDisplay(ctx context.Context, remote remoteConsole, address string) error {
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

func (a *app) serveViewer(ctx context.Context, remote remoteConsole, viewer net.Conn) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer viewer.Close()
	remote.unsent = &unsentInput{}
	input := readChunks(ctx, viewer, nil)
	session, err := remote.open(ctx)
	if err == nil {
		err = remote.relay(ctx, session.ID, input, viewer)
	}
	for command.HasCode(err, apiv1.CodeMoving) && !remote.unsent.unknown && !remote.unsent.split {
		a.Warnf("%v", err)
		if half, ok := viewer.(interface{ CloseWrite() error }); ok {
			_ = half.CloseWrite()
		}
		err = remote.follow(ctx, input)
	}
	if err != nil && ctx.Err() == nil {
		a.Warnf("a viewer was disconnected: %v", err)
	}
}
