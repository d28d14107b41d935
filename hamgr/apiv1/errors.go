package apiv1

import (
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/hamgr/hamgr/hamgr/core"
)

// Error is a failure as the API reports it.
type Error struct {
	Code    string `json:"code"`             // one of the Code constants, or a refusal by package core
	Message string `json:"message"`          // what failed, on what, and why
	Advice  string `json:"advice,omitempty"` // what to do about it

	// Detail distinguishes errors that share a code: not-protected, no-failover, unknown-route, invalid-config
	// or busy. Other errors have none.
	Detail string `json:"detail,omitempty"`
	// Subject is the guest or host that Message names. It is optional.
	Subject string `json:"subject,omitempty"`
	// Accept is set if the request needs consent to risks. It lists the codes with which the request would have it,
	// separated by commas.
	Accept string `json:"accept,omitempty"`
	// Remedy says how to avoid those risks. Advice also says how to accept them on the command line.
	Remedy string `json:"remedy,omitempty"`

	// NoResponse is set if the client created this error because the host did not respond.
	NoResponse bool `json:"-"`
}

// Error returns the message without the advice, which callers print on a line of its own.
func (e *Error) Error() string { return e.Message }

// The codes of Error.
const (
	CodeFailed      = "failed"
	CodeRefused     = "refused"         // the guest or the backup host does not support the request
	CodeForbidden   = "forbidden"       // the caller's role does not permit the request
	CodeBadRequest  = "bad-request"     // the request is invalid
	CodeNotFound    = "not-found"       // no such guest, node, protection or route
	CodeConflict    = "conflict"        // not possible in the current state
	CodeUnreachable = "unreachable"     // the request was not delivered, and had no effect
	CodeUnknown     = "outcome-unknown" // the request was sent, but no response arrived
	CodeNotLeader   = "not-leader"      // a forwarded request reached a node that is not the leader
	CodeLeads       = "leads"           // the node must transfer its leadership first
	CodeNoRoom      = "no-room"         // a host failure would leave guests without a replica
	CodeMoving      = "moving"          // a display was closed for a move, and has not received the request's input
)

// The values of Error.Detail.
const (
	DetailNotProtected  = "not-protected"  // the cluster does not protect the guest, which may not even exist
	DetailNoFailover    = "no-failover"    // no failover of the guest is on record
	DetailUnknownRoute  = "unknown-route"  // the node does not know the request
	DetailInvalidConfig = "invalid-config" // the node has rejected its configuration file, and keeps its settings
	DetailBusy          = "busy"           // the leader cannot answer yet, and the request had no effect
)

// WithDetail sets Detail, and returns e.
func (e *Error) WithDetail(detail string) *Error {
	e.Detail = detail
	return e
}

// About sets Subject, and returns e.
func (e *Error) About(subject string) *Error {
	e.Subject = subject
	return e
}

// Names reports whether the message names a guest or host, even if the error has no Subject.
func (e *Error) Names(name string) bool {
	return e.Subject == name || e.Subject == "" && mentions(e.Message, name)
}

func mentions(message, name string) bool {
	return strings.Contains(" "+message+" ", " "+name+" ") || strings.Contains(message, strconv.Quote(name))
}

// DetailOf returns the Detail of the Error in err's chain.
func DetailOf(err error) string {
	switch e, ok := errors.AsType[*Error](err); {
	case !ok:
	case e.Detail != "":
		return e.Detail
	case errors.Is(e, core.ErrUnknownDomain):
		return DetailNotProtected
	}
	return ""
}

// NotProtected returns the error for a guest that the cluster does not protect.
func NotProtected(guest, advice string) *Error {
	return Failure(CodeNotFound, advice, "%s is not protected", guest).WithDetail(DetailNotProtected).About(guest)
}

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
	CodeMoving:      {409, 4},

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

// refusals maps error codes to sentinel errors, so that errors.Is works on an error that has crossed the network.
var refusals = map[string]error{
	CodeNotFound: ErrNoDomain,

	"stale-generation": core.ErrStaleGeneration, "wrong-phase": core.ErrWrongPhase,
	"unknown-domain": core.ErrUnknownDomain, "unknown-node": core.ErrUnknownNode,
	"name-taken": core.ErrNodeNameTaken, "node-busy": core.ErrNodeBusy,
	"already-protected": core.ErrAlreadyProtected, "bad-command": core.ErrBadCommand,
	"unfenced": core.ErrUnfenced, "replica-lost": core.ErrReplicaLost, "older-host": core.ErrOlderHost,
	"unknown-group": core.ErrUnknownScaleGroup,
}

// Status returns the HTTP status for the error.
func (e *Error) Status() int { return codes[e.Code].HTTP }

// ExitCode returns the command line's exit code for the error: 2 for a usage error, 3 for not found, 4 for a conflict
// and 5 for unreachable. It returns 1 for all other codes, including unknown ones from a newer node.
func (e *Error) ExitCode() int { return max(1, codes[e.Code].Exit) }

// Unwrap returns the sentinel error that corresponds to the code, or nil.
func (e *Error) Unwrap() error { return refusals[e.Code] }

// Failure returns an Error with the given code and advice, and a formatted message.
func Failure(code, advice, format string, args ...any) *Error {
	return &Error{Code: code, Message: fmt.Sprintf(format, args...), Advice: advice}
}

// AsError converts err to an Error. It returns the Error in err's chain if its code is known. Otherwise it uses the
// code of a wrapped sentinel error, or CodeFailed.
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

// ErrNoDomain means that libvirt on a host has no guest with the given name.
var ErrNoDomain = errors.New("no such domain")
