package apiv1

import (
	"errors"
	"fmt"

	"github.com/hamgr/hamgr/hamgr/core"
)

// Error is a failure as the API reports it.
type Error struct {
	Code    string `json:"code"`             // one of the Code constants, or the name of a refusal of core
	Message string `json:"message"`          // what failed, on what, and why
	Advice  string `json:"advice,omitempty"` // what to do about it

	// NoResponse is set if the client created this error because the host did not respond.
	NoResponse bool `json:"-"`
}

// Error is the message alone; the advice goes on a line of its own.
func (e *Error) Error() string { return e.Message }

// The codes of Error.
const (
	CodeFailed      = "failed"
	CodeRefused     = "refused"         // the domain or the backup cannot do it
	CodeForbidden   = "forbidden"       // the user may only look
	CodeBadRequest  = "bad-request"     // the request contradicts itself
	CodeNotFound    = "not-found"       // no such domain, node or protection
	CodeConflict    = "conflict"        // not in the state that it is in
	CodeUnreachable = "unreachable"     // nobody took the request: it had no effect
	CodeUnknown     = "outcome-unknown" // it was taken, the answer did not come
	CodeNotLeader   = "not-leader"      // a forwarded request reached a node that does not lead
	CodeLeads       = "leads"           // the node is to hand over first
	CodeNoRoom      = "no-room"         // a failure would leave guests without a place
)

// codes maps each error code to its HTTP status and its exit code. The statuses are numbers because this package
// must not import net/http.
var codes = map[string]struct{ HTTP, Exit int }{
	CodeFailed:      {500, 1},
	CodeRefused:     {422, 1},
	CodeForbidden:   {403, 1},
	CodeBadRequest:  {400, 2},
	CodeNotFound:    {404, 3},
	CodeConflict:    {409, 4},
	CodeUnreachable: {503, 5},
	CodeUnknown:     {504, 5},
	CodeNotLeader:   {503, 5},
	CodeLeads:       {409, 4},
	CodeNoRoom:      {409, 4},

	"bad-command":       {400, 2},
	"unknown-domain":    {404, 3},
	"unknown-node":      {404, 3},
	"stale-generation":  {409, 4},
	"wrong-phase":       {409, 4},
	"unfenced":          {409, 4},
	"replica-lost":      {409, 4},
	"name-taken":        {409, 4},
	"node-busy":         {409, 4},
	"older-host":        {409, 4},
	"already-protected": {409, 4},
	CodeOlderDisks:      {409, 4},
	"unknown-group":     {404, 3},
}

// refusals carry the sentinels of core, and ErrNoDomain, over HTTP.
var refusals = map[string]error{
	CodeNotFound: ErrNoDomain,

	"stale-generation": core.ErrStaleGeneration, "wrong-phase": core.ErrWrongPhase,
	"unknown-domain": core.ErrUnknownDomain, "unknown-node": core.ErrUnknownNode,
	"name-taken": core.ErrNodeNameTaken, "node-busy": core.ErrNodeBusy, "already-protected": core.ErrAlreadyProtected, "bad-command": core.ErrBadCommand,
	"unfenced": core.ErrUnfenced, "replica-lost": core.ErrReplicaLost, "older-host": core.ErrOlderHost,
	"unknown-group": core.ErrUnknownScaleGroup,
}

// Status is the HTTP status that the error is answered with.
func (e *Error) Status() int { return codes[e.Code].HTTP }

// ExitCode is the CLI's exit code for the error: 1 failed or refused, 2 usage, 3 not
// found, 4 conflict, 5 unreachable. A newer node may have other codes.
func (e *Error) ExitCode() int { return max(1, codes[e.Code].Exit) }

// Unwrap gives back the sentinel that a refusal was, for errors.Is.
func (e *Error) Unwrap() error { return refusals[e.Code] }

// Failure makes an Error.
func Failure(code, advice, format string, args ...any) *Error {
	return &Error{Code: code, Message: fmt.Sprintf(format, args...), Advice: advice}
}

// AsError gives any error its code.
func AsError(err error) *Error {
	if e, ok := errors.AsType[*Error](err); ok && codes[e.Code].HTTP != 0 {
		return e
	}
	for code, sentinel := range refusals {
		if errors.Is(err, sentinel) {
			return Failure(code, "", "%v", err)
		}
	}
	return Failure(CodeFailed, "", "%v", err)
}
