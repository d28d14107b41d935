package client

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"net"
	"net/http"
	"net/url"

	"github.com/hamgr/hamgr/hamgr/apiv1"
)

// notSent marks a failure to connect, after which the request cannot have taken effect.
type notSent struct{ error }

func (e notSent) Unwrap() error { return e.error }

// transportError converts an error of the HTTP transport to an *apiv1.Error. The code shows whether the request was
// never sent, or its outcome is unknown.
func transportError(ctx context.Context, method string, err error) error {
	if errors.Is(ctx.Err(), context.Canceled) {
		return ctx.Err()
	}
	if request, ok := errors.AsType[*url.Error](err); ok { // Drop the method and the URL, which the caller knows.
		err = request.Err
	}
	if e, ok := errors.AsType[*apiv1.Error](err); ok {
		return e // It comes from readBody or from loading the identity, and is more specific.
	}

	// On a TCP connection, a permission error comes from a firewall or a route, and sudo would not help.
	op, isNetwork := errors.AsType[*net.OpError](err)
	overTCP := isNetwork && op.Net == "tcp"
	if errors.Is(err, fs.ErrPermission) && !overTCP {
		return apiv1.Failure(apiv1.CodeForbidden, "use sudo",
			"permission denied: only root and members of the group hamgr can use hamgr")
	}

	if errors.As(err, new(notSent)) {
		return noResponseError(apiv1.CodeUnreachable,
			"check that the host is up and that hamgr is running on it (systemctl status hamgr)",
			"cannot connect to hamgr: %v", err)
	}

	advice := "the request may have taken effect; check hamgr status before you retry"
	if method == http.MethodGet {
		advice = "check that the host is up, and try again"
	}
	return noResponseError(apiv1.CodeUnknown, advice, "no response from hamgr: %v", err)
}

func decodeError(status string, data []byte) *apiv1.Error {
	var body struct{ Error *apiv1.Error }
	if json.Unmarshal(data, &body) != nil || body.Error == nil || body.Error.Message == "" {
		return apiv1.Failure(apiv1.CodeFailed, "", "%s: %.200s", status, bytes.TrimSpace(data))
	}
	return body.Error
}

// noResponseError returns an error with NoResponse set. Unlike an error that a host has reported, it makes a client
// with several hosts switch to the next one.
func noResponseError(code, advice, format string, args ...any) *apiv1.Error {
	e := apiv1.Failure(code, advice, format, args...)
	e.NoResponse = true
	return e
}

// NotRunning reports whether err means that no connection to the daemon could be made.
func NotRunning(err error) bool {
	e, ok := errors.AsType[*apiv1.Error](err)
	return ok && e.NoResponse && e.Code == apiv1.CodeUnreachable
}
