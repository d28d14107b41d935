package move

import (
	"context"
	"net/http"
	"time"

	"github.com/hamgr/hamgr/cmd/internal/command"
	"github.com/hamgr/hamgr/hamgr/apiv1"
)

// Steps offers the work of hamgr move, stop and start to commands that consist of several steps.
type Steps struct{ *app }

// NewSteps returns the steps for a command of another package.
func NewSteps(a *command.App) Steps { return Steps{&app{a}} }

// MoveGuest waits until a guest has a replica, and moves it to a host. It keeps the guest's preferred host.
func (a Steps) MoveGuest(ctx context.Context, guest, to string, limit time.Duration) error {
	ctx, cancel := a.WithCopyTimeout(ctx, guest, limit, nil)
	defer cancel()
	if err := a.WaitProtected(ctx, guest, limit); err != nil {
		return err
	}
	if p, err := a.GuestStatus(ctx, guest); err != nil || p.Primary == to { // An earlier request has moved it.
		return err
	}
	return a.runAndProtect(ctx, guest, apiv1.FailoverRequest{To: to}, limit)
}

// StopGuest shuts a guest down, and waits until it is off.
func (a Steps) StopGuest(ctx context.Context, guest string, force bool, limit time.Duration) error {
	o := powerOptions{action: "stop", force: force}
	o.wait, o.timeout = true, limit
	_, err := a.requestPower(ctx, guest, o)
	return err
}

// GuestDefinition returns the domain XML of a running guest, from whichever host runs it.
func (a Steps) GuestDefinition(ctx context.Context, guest string) (xml string, err error) {
	err = a.Client().Do(ctx, http.MethodGet, command.ProtectionPath(guest)+"/definition", nil, &xml)
	return xml, err
}

// StartGuest starts a guest that is off, and waits until it is protected.
func (a Steps) StartGuest(ctx context.Context, guest string, limit time.Duration) error {
	ctx, cancel := a.WithCopyTimeout(ctx, guest, limit, nil)
	defer cancel()
	return a.runAndProtect(ctx, guest, apiv1.FailoverRequest{}, limit)
}

func (a Steps) runAndProtect(ctx context.Context, guest string, q apiv1.FailoverRequest, limit time.Duration) error {
	if err := a.runFailover(ctx, guest, q); err != nil {
		return err
	}
	return a.WaitProtected(ctx, guest, limit)
}
