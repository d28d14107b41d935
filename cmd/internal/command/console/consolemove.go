package console

import (
	"context"
	"io"
	"slices"
	"time"

	"github.com/hamgr/hamgr/cmd/internal/command"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/internal/wait"
)

// A VNC connection cannot follow a guest that moves, because its compression state stays in the old QEMU. The viewer
// has to reconnect. What it sends until it notices that is delivered over a second connection.
const (
	// followTimeout limits the wait for the guest's next host. Keys that arrive much later would surprise their user.
	followTimeout = 15 * time.Second
	// rfbHello asks for a shared display without authentication (RFC 6143). A display with a password hangs up.
	rfbHello = "RFB 003.008\n\x01\x01"
)

// unsentInput is what a host has refused of a viewer's input.
type unsentInput struct {
	data    []byte
	unknown bool // a failed request may have taken effect
	split   bool // the delivered input may end within a message, because it filled the buffer of readChunks
}

// record notes the result of sending data.
func (u *unsentInput) record(data []byte, err error) {
	switch {
	case err == nil:
		u.split = len(data) == chunkSize
	case command.HasCode(err, apiv1.CodeMoving), command.HasCode(err, apiv1.CodeConflict):
		u.data = data
	default:
		u.unknown = true
	}
}

// follow delivers the rest of a viewer's input to the guest's next host. The old host refuses it.
func (r remoteConsole) follow(ctx context.Context, in <-chan []byte) (err error) {
	var session apiv1.Console
	first := slices.Concat([]byte(rfbHello), r.unsent.data)
	wait.Within(ctx, followTimeout, command.PollInterval, func() bool {
		if session, err = r.open(ctx); err == nil {
			err = r.send(ctx, session.ID, first)
		}
		return err == nil || r.unsent.unknown
	})
	r.unsent.data = nil
	if err != nil {
		return err
	}
	return r.relay(ctx, session.ID, in, io.Discard)
}
