package move

import (
	"cmp"
	"context"
	"fmt"
	"net/http"

	"github.com/hamgr/hamgr/cmd/internal/command"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
)

func (a *app) cancelPower(ctx context.Context, guest string) error {
	p, err := a.Client().CancelPower(ctx, guest)
	if err != nil {
		return err
	}
	return a.Printf(p, "The %s of %s is no longer pending. A shutdown that has already begun continues.\n",
		p.Power.Action(), p.Domain)
}

// done reports whether the request has had its effect on p.
func (o powerOptions) done(p core.Protection, request core.Power) bool {
	if o.action == "stop" {
		return p.Phase == core.Off && !p.Power.Pending()
	}
	return p.Power.Is(request) && p.Power.Done
}

// requestPower sends the request, and waits for its outcome if o says so.
func (a *app) requestPower(ctx context.Context, guest string, o powerOptions) (p core.Protection, err error) {
	err = a.Client().Do(ctx, http.MethodPost, command.ProtectionPath(guest)+"/"+o.action,
		apiv1.PowerRequest{Force: o.force}, &p)
	request := p.Power // zero if the cluster could not keep it
	if err != nil || !o.wait || o.done(p, request) {
		return p, err
	}
	if o.action == "reboot" && request.Time.IsZero() {
		return p, apiv1.Failure(apiv1.CodeFailed, "--wait needs this version of hamgr on every node",
			"%s was asked to reboot, but the cluster cannot report the outcome", guest)
	}

	limited, cancel := context.WithTimeout(ctx, o.timeout)
	defer cancel()
	fmt.Fprintf(a.ErrOut, "waiting for %s to shut down on %s\n", guest, p.Primary)
	return a.AwaitGuest(limited, p, func(core.Protection) error {
		return cmp.Or[error](ctx.Err(), apiv1.Failure(apiv1.CodeFailed,
			"it may still do so; look at hamgr console, use --force, or withdraw the request with --cancel",
			"%s did not %s within %v", guest, o.action, o.timeout))
	}, func(p apiv1.ProtectionStatus) (bool, error) {
		switch {
		case o.done(p.Protection, request):
			return true, nil
		case p.Phase == core.Lost:
			return true, apiv1.Failure(apiv1.CodeFailed, command.SeeExplain(guest), "%s is lost: %s", guest, p.Reason)
		case request.Time.IsZero():
			return false, nil
		case !p.Power.Is(request):
			return true, apiv1.Failure(apiv1.CodeFailed, command.SeeExplain(guest),
				"the %s of %s was replaced by a later request to %s it", o.action, guest, p.Power.Action())
		case p.Power.Abandoned != "":
			return true, apiv1.Failure(apiv1.CodeFailed, command.SeeExplain(guest),
				"the %s of %s was abandoned: %s", o.action, guest, p.Power.Abandoned)
		}
		return p.Power.Done, nil // A guest that was stopped may have been started again since.
	})
}
