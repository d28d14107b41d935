package console

import (
	"cmp"
	"context"
	"io"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hamgr/hamgr/cmd/internal/command"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/client"
)

// remoteConsole turns the API's console requests into a stream.
type remoteConsole struct {
	client *client.Client
	guest  string
	vnc    bool
	unsent *unsentInput // nil unless the console serves a viewer
}

// timeout is short, because a host that loses power does not close its connections.
func (r remoteConsole) timeout(q apiv1.ConsoleRequest) time.Duration {
	if r.vnc && len(q.Input) > 0 {
		return command.ResponseTimeout + apiv1.MaxInputDelay
	}
	return command.ResponseTimeout
}

func (r remoteConsole) request(ctx context.Context, q apiv1.ConsoleRequest) (c apiv1.Console, err error) {
	ctx, cancel := context.WithTimeout(ctx, r.timeout(q))
	defer cancel()
	err = r.client.Do(ctx, http.MethodPost, command.ProtectionPath(r.guest)+"/console", q, &c)
	return c, err
}

func (r remoteConsole) open(ctx context.Context) (apiv1.Console, error) {
	return r.request(ctx, apiv1.ConsoleRequest{VNC: r.vnc})
}

// send does not abandon a viewer's input when ctx ends, because follow must know whether it has arrived.
func (r remoteConsole) send(ctx context.Context, id string, data []byte) (err error) {
	if r.unsent != nil {
		ctx = context.WithoutCancel(ctx)
		defer func() { r.unsent.record(data, err) }()
	}
	_, err = r.request(ctx, apiv1.ConsoleRequest{ID: id, Input: data})
	return err
}

// close frees the console. If that fails, the host does so after a few seconds.
func (r remoteConsole) close(ctx context.Context, id string) {
	_, _ = r.request(context.WithoutCancel(ctx), apiv1.ConsoleRequest{ID: id, Close: true})
}

// relay copies in both directions, and then closes the console. It returns nil after the end of the input and one more
// request for output. Input is never sent twice, because a failed request may have taken effect.
func (r remoteConsole) relay(ctx context.Context, id string, in <-chan []byte, out io.Writer) error {
	defer r.close(ctx, id)
	ctx, fail := context.WithCancelCause(ctx)
	var sender sync.WaitGroup
	defer sender.Wait()
	defer fail(nil)

	var ended atomic.Bool
	sender.Go(func() {
		for ctx.Err() == nil && !ended.Load() {
			select {
			case <-ctx.Done():
			case data, more := <-in:
				if !more {
					ended.Store(true)
				} else if err := r.send(ctx, id, data); err != nil {
					fail(err)
				}
			}
		}
	})

	for {
		last := ended.Load()
		c, err := r.request(ctx, apiv1.ConsoleRequest{ID: id})
		if err == nil {
			_, err = out.Write(c.Output)
		}
		if err != nil || last {
			return cmp.Or(context.Cause(ctx), err)
		}
	}
}
