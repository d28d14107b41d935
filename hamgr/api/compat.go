package api

import (
	"context"
	"encoding/json"
	"io"
	"net/netip"

	"github.com/hamgr/hamgr/bufferqdisc/steer"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/client"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/hosts"
	"github.com/hamgr/hamgr/hamgr/hosts/rpc"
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

// Agent answers the requests to one host. The fields of [hosts.Host] describe its methods.
//
// Deprecated: Use [hosts.Host], which also has the requests that were added later.
type Agent interface {
	Addresses(ctx context.Context, name string) ([][]netip.Addr, error)
	Bridges(ctx context.Context, name string) ([]apiv1.Bridge, error)
	CanTake(ctx context.Context, g apiv1.GuestNeeds) error
	Check(ctx context.Context) []apiv1.CheckResult
	CompareBridges(ctx context.Context, q apiv1.BridgeCheck) ([]string, error)
	Definition(ctx context.Context, name string) (string, error)
	Differences(ctx context.Context, g apiv1.GuestNeeds) ([]string, error)
	DiskCopies(ctx context.Context, name string) ([]apiv1.DiskCopy, error)
	Disks(ctx context.Context, name string, q *apiv1.DisksRequest) (apiv1.GuestDisks, error)
	Domain(ctx context.Context, name string, index uint64) (apiv1.DomainInfo, error)
	Failovers(name string) ([]apiv1.Failover, error)
	Flows(ctx context.Context, name string) ([]steer.Known, error)
	Follow(ctx context.Context, name string, c apiv1.GuestChange) (lacks []string, err error)
	Guests(ctx context.Context) ([]apiv1.HostGuest, error)
	History(domain string) apiv1.History
	Inform(ctx context.Context, name string, version uint64) error
	MeetFunction(ctx context.Context, name string, generation uint64, certificate string) (uint16, string, error)
	MoveDisks(ctx context.Context, name string, q apiv1.DiskMoveRequest) (apiv1.DiskMove, error)
	Needs(ctx context.Context, name string, copyShared bool) (apiv1.GuestNeeds, error)
	NoteConnections(ctx context.Context, name string, list []apiv1.Connection) error
	Paths(ctx context.Context, to []string) (apiv1.Paths, error)
	Probe(ctx context.Context, p core.Probe) error
	ReadSnapshot(ctx context.Context, id string, q apiv1.SnapshotRead) (apiv1.Octets, error)
	Rehearse(ctx context.Context, name string, q apiv1.RehearsalRequest) (apiv1.Rehearsal, error)
	ReplicaChecksums(ctx context.Context, name string, q apiv1.ChecksumRequest) (apiv1.Octets, error)
	Room() *apiv1.Room
	ScaleStats() map[string]apiv1.ScaleStats
	ServeFunction(name string, conn io.ReadWriteCloser) error
	Sightings(ctx context.Context) ([]core.GuestReport, error)
	Snapshot(ctx context.Context, name string, q apiv1.SnapshotRequest) (apiv1.Snapshot, error)
	SnapshotReplica(ctx context.Context, name string, generation uint64) (apiv1.Snapshot, error)
	Stats() map[string]apiv1.Stats
	Tune(ctx context.Context, name string, q *apiv1.TuneRequest) (apiv1.Tuning, error)
	Verify(ctx context.Context, name string, q apiv1.VerifyRequest) (apiv1.Verification, error)
}

// adoptAgent fills Server.Host from the deprecated field Server.Agent, if that is set.
func (s *Server) adoptAgent() {
	if s.Agent != nil {
		s.Host = hosts.Local(agentAdapter{s.Agent})
	}
}

// agentAdapter gives an Agent the signatures of hosts.Host.
type agentAdapter struct{ Agent }

// MeetFunction implements hosts.Host.MeetFunction.
func (a agentAdapter) MeetFunction(ctx context.Context, name string, q FunctionMeeting) (FunctionMeeting, error) {
	port, certificate, err := a.Agent.MeetFunction(ctx, name, q.Generation, q.Certificate)
	return FunctionMeeting{Generation: q.Generation, Certificate: certificate, Port: port}, err
}

// Unsealing returns an agent that also accepts sealed definitions when it checks whether it can take a guest.
//
// Deprecated: Use [UnsealingHost].
func Unsealing(a Agent, who *identity.Identity) Agent {
	return unsealingAgent{a, UnsealingHost(hosts.Local(agentAdapter{a}), who)}
}

type unsealingAgent struct {
	Agent
	host hosts.Host
}

// CanTake implements Agent.
func (a unsealingAgent) CanTake(ctx context.Context, g apiv1.GuestNeeds) error {
	return a.host.CanTake(ctx, g)
}

// Differences implements Agent.
func (a unsealingAgent) Differences(ctx context.Context, g apiv1.GuestNeeds) ([]string, error) {
	return a.host.Differences(ctx, g)
}

// Hosts returns the client for the node at a management address. It has the methods of [hosts.At].
//
// Deprecated: Use [hosts.At] with [rpc.Over].
type Hosts func(addr string) *client.Client

func (h Hosts) at(n core.Node) hosts.Host { return rpc.Over(h(n.Addr)) }

// Needs calls [hosts.At.Needs].
func (h Hosts) Needs(ctx context.Context, s core.State, p core.Protection) (json.RawMessage, error) {
	return hosts.At(h.at).Needs(ctx, s, p)
}

// CanTake calls [hosts.At.CanTake].
func (h Hosts) CanTake(ctx context.Context, n core.Node, needs json.RawMessage) error {
	return hosts.At(h.at).CanTake(ctx, n, needs)
}
