package api

import (
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/client"
	"github.com/hamgr/hamgr/hamgr/identity"
	"github.com/hamgr/hamgr/hamgr/transport"
)

// These types have moved.
//
// Deprecated: Use [client.Client], and the same names in package apiv1.
type (
	Client           = client.Client
	Error            = apiv1.Error
	ProtectRequest   = apiv1.ProtectRequest
	Protected        = apiv1.Protected
	ProbeRequest     = apiv1.ProbeRequest
	ChangeRequest    = apiv1.ChangeRequest
	FailoverRequest  = apiv1.FailoverRequest
	DrainRequest     = apiv1.DrainRequest
	RecoverRequest   = apiv1.RecoverRequest
	RestoreRequest   = apiv1.RestoreRequest
	RestoreResult    = apiv1.RestoreResult
	LeftGuest        = apiv1.LeftGuest
	Status           = apiv1.Status
	NodeStatus       = apiv1.NodeStatus
	ProtectionStatus = apiv1.ProtectionStatus
	Unprotected      = apiv1.Unprotected
	Managers         = apiv1.Managers
	User             = apiv1.User
	Role             = apiv1.Role
	Stats            = apiv1.Stats
	DomainInfo       = apiv1.DomainInfo
	CheckResult      = apiv1.CheckResult
	GuestNeeds       = apiv1.GuestNeeds
)

// These constants have moved to package apiv1.
//
// Deprecated: Use the same names in package apiv1.
const (
	CodeFailed      = apiv1.CodeFailed
	CodeRefused     = apiv1.CodeRefused
	CodeForbidden   = apiv1.CodeForbidden
	CodeBadRequest  = apiv1.CodeBadRequest
	CodeNotFound    = apiv1.CodeNotFound
	CodeConflict    = apiv1.CodeConflict
	CodeUnreachable = apiv1.CodeUnreachable
	CodeUnknown     = apiv1.CodeUnknown
	CodeNotLeader   = apiv1.CodeNotLeader

	Viewer   = apiv1.Viewer
	Operator = apiv1.Operator
	Monitor  = apiv1.Monitor
)

// These variables have moved to package apiv1.
//
// Deprecated: Use the same names in package apiv1.
var (
	ErrNoDomain = apiv1.ErrNoDomain
	Roles       = apiv1.Roles
)

// Failure calls [apiv1.Failure].
//
// Deprecated: Use [apiv1.Failure].
func Failure(code, advice, format string, args ...any) *Error {
	return apiv1.Failure(code, advice, format, args...)
}

// NewClient calls [client.NewClient].
//
// Deprecated: Use [client.NewClient].
func NewClient(url string, load func() (*identity.Identity, error)) *Client {
	return client.NewClient(url, load)
}

// NewSocketClient calls [client.NewSocketClient].
//
// Deprecated: Use [client.NewSocketClient].
func NewSocketClient(path string) *Client { return client.NewSocketClient(path) }

// NewPeerClient calls [client.NewPeerClient].
//
// Deprecated: Use [client.NewPeerClient].
func NewPeerClient(self *transport.Endpoint, addr string) *Client {
	return client.NewPeerClient(self, addr)
}

// FunctionMeeting has moved to package apiv1.
//
// Deprecated: Use [apiv1.FunctionMeeting].
type FunctionMeeting = apiv1.FunctionMeeting
