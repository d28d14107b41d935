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
	"github.com/hamgr/hamgr/hamgr/client"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/vnf/talk"
)

const (
	// Soon is what a host gets to say what people look at all the time.
	Soon = 300 * time.Millisecond
	// pastTime is what it gets to say what was.
	pastTime = time.Second
)

// Over is a Host that is asked over its API. Package api has the routes.
func Over(c *client.Client) Host { return remote{c} }

type remote struct{ *client.Client }

// within is client.Get for what has no context.
func within[T any](limit time.Duration, r remote, path string) (T, error) {
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	return client.Get[T](ctx, r.Client, path)
}

func of(name, what string) string { return "/v1/agent/domains/" + url.PathEscape(name) + what }

func (r remote) Definition(ctx context.Context, name string) (string, error) {
	return client.Get[string](ctx, r.Client, of(name, "/definition"))
}

func (r remote) Tune(ctx context.Context, name string, q *apiv1.TuneRequest) (apiv1.Tuning, error) {
	return r.TuneHere(ctx, name, q)
}

func (r remote) Disks(ctx context.Context, name string, q *apiv1.DisksRequest) (apiv1.GuestDisks, error) {
	return r.DisksHere(ctx, name, q)
}

func (r remote) DiskCopies(ctx context.Context, name string) ([]apiv1.DiskCopy, error) {
	return client.Get[[]apiv1.DiskCopy](ctx, r.Client, of(name, "/copies"))
}

func (r remote) MoveDisks(ctx context.Context, name string, q apiv1.DiskMoveRequest) (apiv1.DiskMove, error) {
	return r.MoveDisksHere(ctx, name, q)
}

func (r remote) Snapshot(ctx context.Context, name string, q apiv1.SnapshotRequest) (apiv1.Snapshot, error) {
	return r.SnapshotHere(ctx, name, q)
}

func (r remote) SnapshotReplica(ctx context.Context, name string, generation uint64) (s apiv1.Snapshot, err error) {
	err = r.Do(ctx, http.MethodPost, of(name, fmt.Sprintf("/replica/snapshots?generation=%d", generation)), nil, &s)
	return s, err
}

func (r remote) ReadSnapshot(ctx context.Context, id string, q apiv1.SnapshotRead) (apiv1.Octets, error) {
	return r.Client.ReadSnapshot(ctx, "", id, q)
}

func (r remote) ReplicaChecksums(ctx context.Context, name string, q apiv1.ChecksumRequest) (sums apiv1.Octets, err error) {
	err = r.Do(ctx, http.MethodPost, of(name, "/replica/checksums"), q, &sums)
	return sums, err
}

func (r remote) NoteConnections(ctx context.Context, name string, list []apiv1.Connection) error {
	return r.Do(ctx, http.MethodPut, of(name, "/connections"), list, nil)
}

func (r remote) Guests(ctx context.Context) ([]apiv1.HostGuest, error) {
	return client.Get[[]apiv1.HostGuest](ctx, r.Client, "/v1/agent/guests")
}

func (r remote) Sightings(ctx context.Context) ([]core.GuestReport, error) {
	return client.Get[[]core.GuestReport](ctx, r.Client, "/v1/agent/guest-reports")
}

func (r remote) Probe(ctx context.Context, p core.Probe) error {
	return r.Do(ctx, http.MethodPost, "/v1/agent/probe", p, nil)
}

func (r remote) Needs(ctx context.Context, name string, copyShared bool) (g apiv1.GuestNeeds, err error) {
	path := of(name, "/needs")
	if copyShared {
		path += "?copy-shared"
	}
	if err = r.Do(ctx, http.MethodGet, path, nil, &g.Sent); err == nil {
		err = json.Unmarshal(g.Sent, &g)
	}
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
	var answer json.RawMessage
	err = r.Do(ctx, http.MethodPost, path, needs, &answer)
	_ = json.Unmarshal(answer, &list) // a host of the first release does not try, and answers {}
	return list, err
}

func (r remote) Follow(ctx context.Context, name string, c apiv1.GuestChange) (lacks []string, err error) {
	err = r.Do(ctx, http.MethodPost, of(name, "/replica"), c, &lacks)
	return lacks, err
}

func (r remote) Bridges(ctx context.Context, name string) ([]apiv1.Bridge, error) {
	return client.Get[[]apiv1.Bridge](ctx, r.Client, of(name, "/bridges"))
}

func (r remote) CompareBridges(ctx context.Context, q apiv1.BridgeCheck) (list []string, err error) {
	err = r.Do(ctx, http.MethodPost, "/v1/agent/bridges", q, &list)
	return list, err
}

func (r remote) Paths(ctx context.Context, to []string) (apiv1.Paths, error) {
	return client.Get[apiv1.Paths](ctx, r.Client, "/v1/agent/paths?"+url.Values{"to": to}.Encode())
}

func (r remote) Flows(ctx context.Context, name string) ([]steer.Known, error) {
	return client.Get[[]steer.Known](ctx, r.Client, of(name, "/flows"))
}

func (r remote) Addresses(ctx context.Context, name string) ([][]netip.Addr, error) {
	return client.Get[[][]netip.Addr](ctx, r.Client, of(name, "/addresses"))
}

func (r remote) Inform(ctx context.Context, name string, version uint64) error {
	return r.Do(ctx, http.MethodPost, of(name, fmt.Sprintf("/flows?version=%d", version)), nil, nil)
}

// FunctionMeeting is what the two sides of a network function learn of each other, through their hosts.
type FunctionMeeting struct {
	Generation  uint64 `json:"generation"`
	Certificate string `json:"certificate"` // its fingerprint
	Port        uint16 `json:"port,omitempty"`
}

func (r remote) MeetFunction(ctx context.Context, name string, generation uint64, certificate string) (port uint16, own string, err error) {
	q := FunctionMeeting{Generation: generation, Certificate: certificate}
	err = r.Do(ctx, http.MethodPost, talk.Path(name)+"/meet", q, &q)
	return q.Port, q.Certificate, err
}

func (r remote) Stats() map[string]apiv1.Stats {
	s, _ := within[map[string]apiv1.Stats](Soon, r, "/v1/agent/stats")
	return s
}

func (r remote) ScaleStats() map[string]apiv1.ScaleStats {
	s, _ := within[map[string]apiv1.ScaleStats](Soon, r, "/v1/agent/scale")
	return s
}

func (r remote) Room() *apiv1.Room {
	room, _ := within[*apiv1.Room](Soon, r, "/v1/agent/room")
	return room
}

func (r remote) History(domain string) apiv1.History {
	h, _ := within[apiv1.History](pastTime, r, "/v1/agent/history?domain="+url.QueryEscape(domain))
	return h
}

func (r remote) Failovers(name string) ([]apiv1.Failover, error) {
	return within[[]apiv1.Failover](pastTime, r, of(name, "/failovers"))
}
