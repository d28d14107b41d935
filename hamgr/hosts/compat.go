package hosts

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/netip"
	"net/url"
	"time"

	"github.com/hamgr/hamgr/bufferqdisc/steer"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/vnf/talk"
)

// Soon is QuickTimeout.
//
// Deprecated: Use [QuickTimeout].
const Soon = QuickTimeout

// FunctionMeeting has moved to package apiv1.
//
// Deprecated: Use [apiv1.FunctionMeeting].
type FunctionMeeting = apiv1.FunctionMeeting

// Agent answers the requests about a host's guests. The fields of [Host] describe its methods.
//
// Deprecated: Use [Host]. [Local] converts an Agent to one.
type Agent interface {
	Bridges(ctx context.Context, name string) ([]apiv1.Bridge, error)
	CanTake(ctx context.Context, g apiv1.GuestNeeds) error
	CompareBridges(ctx context.Context, q apiv1.BridgeCheck) ([]string, error)
	Definition(ctx context.Context, name string) (string, error)
	Differences(ctx context.Context, g apiv1.GuestNeeds) ([]string, error)
	Disks(ctx context.Context, name string, q *apiv1.DisksRequest) (apiv1.GuestDisks, error)
	Domain(ctx context.Context, name string, index uint64) (apiv1.DomainInfo, error)
	Failovers(name string) ([]apiv1.Failover, error)
	Follow(ctx context.Context, name string, c apiv1.GuestChange) (lacks []string, err error)
	Guests(ctx context.Context) ([]apiv1.HostGuest, error)
	History(domain string) apiv1.History
	MoveDisks(ctx context.Context, name string, q apiv1.DiskMoveRequest) (apiv1.DiskMove, error)
	Needs(ctx context.Context, name string, copyShared bool) (apiv1.GuestNeeds, error)
	NoteConnections(ctx context.Context, name string, list []apiv1.Connection) error
	Probe(ctx context.Context, p core.Probe) error
	ReadSnapshot(ctx context.Context, id string, q apiv1.SnapshotRead) (apiv1.Octets, error)
	Rehearse(ctx context.Context, name string, q apiv1.RehearsalRequest) (apiv1.Rehearsal, error)
	Room() *apiv1.Room
	Sightings(ctx context.Context) ([]core.GuestReport, error)
	Snapshot(ctx context.Context, name string, q apiv1.SnapshotRequest) (apiv1.Snapshot, error)
	SnapshotReplica(ctx context.Context, name string, generation uint64) (apiv1.Snapshot, error)
	Stats() map[string]apiv1.Stats
	Tune(ctx context.Context, name string, q *apiv1.TuneRequest) (apiv1.Tuning, error)
}

// Network answers the requests that every node knows, including witnesses.
//
// Deprecated: Use [Host]. [Local] converts a Network to one.
type Network interface {
	Paths(ctx context.Context, to []string) (apiv1.Paths, error)
}

// apiClient is the part of *client.Client that Over uses. This package must not import package client.
type apiClient interface {
	DisksHere(ctx context.Context, name string, q *apiv1.DisksRequest) (apiv1.GuestDisks, error)
	Do(ctx context.Context, method, path string, in, out any) error
	Domain(ctx context.Context, name string, index uint64) (apiv1.DomainInfo, error)
	MoveDisksHere(ctx context.Context, name string, q apiv1.DiskMoveRequest) (apiv1.DiskMove, error)
	ReadSnapshot(ctx context.Context, node, id string, q apiv1.SnapshotRead) (apiv1.Octets, error)
	Rehearse(ctx context.Context, name string, q apiv1.RehearsalRequest) (apiv1.Rehearsal, error)
	SnapshotHere(ctx context.Context, name string, q apiv1.SnapshotRequest) (apiv1.Snapshot, error)
	TuneHere(ctx context.Context, name string, q *apiv1.TuneRequest) (apiv1.Tuning, error)
}

// Over returns a Host that sends the requests of [Agent], [Network], scale groups and network functions to another
// node through c, which is a *client.Client. The other requests fail. Over cannot call rpc.Over, because that package
// imports this one.
//
// Deprecated: Use rpc.Over, which supports all requests.
func Over(c apiClient) Host {
	h := Local(remote{c})
	h.Domain, h.Rehearse, h.Snapshot = c.Domain, c.Rehearse, c.SnapshotHere
	h.Tune, h.Disks, h.MoveDisks = c.TuneHere, c.DisksHere, c.MoveDisksHere
	return h
}

// remote implements the fields of Host for Over.
type remote struct{ c apiClient }

func guestPath(name, suffix string) string {
	return "/v1/agent/domains/" + url.PathEscape(name) + suffix
}

func get[T any](ctx context.Context, r remote, path string) (response T, err error) {
	err = r.c.Do(ctx, http.MethodGet, path, nil, &response)
	return response, err
}

func post[T any](ctx context.Context, r remote, path string, body any) (response T, err error) {
	err = r.c.Do(ctx, http.MethodPost, path, body, &response)
	return response, err
}

func getWithin[T any](timeout time.Duration, r remote, path string) (T, error) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	return get[T](ctx, r, path)
}

func (r remote) Definition(ctx context.Context, name string) (string, error) {
	return get[string](ctx, r, guestPath(name, "/definition"))
}

func (r remote) SnapshotReplica(ctx context.Context, name string, generation uint64) (apiv1.Snapshot, error) {
	return post[apiv1.Snapshot](ctx, r, guestPath(name, fmt.Sprint("/replica/snapshots?generation=", generation)), nil)
}

func (r remote) ReadSnapshot(ctx context.Context, id string, q apiv1.SnapshotRead) (apiv1.Octets, error) {
	return r.c.ReadSnapshot(ctx, "", id, q)
}

func (r remote) NoteConnections(ctx context.Context, name string, list []apiv1.Connection) error {
	return r.c.Do(ctx, http.MethodPut, guestPath(name, "/connections"), list, nil)
}

func (r remote) Guests(ctx context.Context) ([]apiv1.HostGuest, error) {
	return get[[]apiv1.HostGuest](ctx, r, "/v1/agent/guests")
}

func (r remote) Sightings(ctx context.Context) ([]core.GuestReport, error) {
	return get[[]core.GuestReport](ctx, r, "/v1/agent/guest-reports")
}

func (r remote) Probe(ctx context.Context, p core.Probe) error {
	return r.c.Do(ctx, http.MethodPost, "/v1/agent/probe", p, nil)
}

func (r remote) Needs(ctx context.Context, name string, copyShared bool) (g apiv1.GuestNeeds, err error) {
	path := guestPath(name, "/needs")
	if copyShared {
		path += "?copy-shared"
	}
	if err := r.c.Do(ctx, http.MethodGet, path, nil, &g.Sent); err != nil {
		return g, err
	}
	err = json.Unmarshal(g.Sent, &g)
	return g, err
}

func (r remote) CanTake(ctx context.Context, g apiv1.GuestNeeds) error {
	_, err := r.Differences(ctx, g)
	return err
}

func (r remote) Differences(ctx context.Context, g apiv1.GuestNeeds) (list []string, err error) {
	path, needs := "/v1/agent/backup-check", any(g)
	if g.Try {
		path += "?try"
	}
	if g.Sent != nil {
		needs = g.Sent
	}
	response, err := post[json.RawMessage](ctx, r, path, needs)
	_ = json.Unmarshal(response, &list) // The first release responds with {}, which means no differences.
	return list, err
}

func (r remote) Follow(ctx context.Context, name string, c apiv1.GuestChange) ([]string, error) {
	return post[[]string](ctx, r, guestPath(name, "/replica"), c)
}

func (r remote) Bridges(ctx context.Context, name string) ([]apiv1.Bridge, error) {
	return get[[]apiv1.Bridge](ctx, r, guestPath(name, "/bridges"))
}

func (r remote) CompareBridges(ctx context.Context, q apiv1.BridgeCheck) ([]string, error) {
	return post[[]string](ctx, r, "/v1/agent/bridges", q)
}

func (r remote) Paths(ctx context.Context, to []string) (apiv1.Paths, error) {
	return get[apiv1.Paths](ctx, r, "/v1/agent/paths?"+url.Values{"to": to}.Encode())
}

func (r remote) Flows(ctx context.Context, name string) ([]steer.Known, error) {
	return get[[]steer.Known](ctx, r, guestPath(name, "/flows"))
}

func (r remote) Addresses(ctx context.Context, name string) ([][]netip.Addr, error) {
	return get[[][]netip.Addr](ctx, r, guestPath(name, "/addresses"))
}

func (r remote) Inform(ctx context.Context, name string, version uint64) error {
	return r.c.Do(ctx, http.MethodPost, guestPath(name, fmt.Sprint("/flows?version=", version)), nil, nil)
}

func (r remote) MeetFunction(ctx context.Context, name string, q FunctionMeeting) (FunctionMeeting, error) {
	return post[FunctionMeeting](ctx, r, talk.Path(name)+"/meet", q)
}

func (r remote) Stats() map[string]apiv1.Stats {
	stats, _ := getWithin[map[string]apiv1.Stats](QuickTimeout, r, "/v1/agent/stats")
	return stats
}

func (r remote) ScaleStats() map[string]apiv1.ScaleStats {
	stats, _ := getWithin[map[string]apiv1.ScaleStats](QuickTimeout, r, "/v1/agent/scale")
	return stats
}

func (r remote) Room() *apiv1.Room {
	room, _ := getWithin[*apiv1.Room](QuickTimeout, r, "/v1/agent/room")
	return room
}

func (r remote) History(domain string) apiv1.History {
	history, _ := getWithin[apiv1.History](time.Second, r, "/v1/agent/history?domain="+url.QueryEscape(domain))
	return history
}

func (r remote) Failovers(name string) ([]apiv1.Failover, error) {
	return getWithin[[]apiv1.Failover](time.Second, r, guestPath(name, "/failovers"))
}
