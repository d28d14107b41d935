package hosts

import (
	"context"
	"io"
	"net/netip"

	"github.com/hamgr/hamgr/bufferqdisc/steer"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/apiv1/finding"
	"github.com/hamgr/hamgr/hamgr/core"
)

// Host is the table of the requests that a node answers. Each field is one request. Package serve/host assigns the
// methods of this node's services to the fields, and rpc.Over fills them with calls to another node. Both return errors
// with the same code and text. A guest that does not exist is reported as [apiv1.ErrNoDomain], and so is a request that
// was added above the node's level.
//
// The route, the remote call and the entry in the API reference are derived from a field's type, comment and tags:
//
//   - route is the HTTP method, the path and the names of the query parameters. The arguments after the context fill
//     the path's wildcards and then the query parameters, in order. A wildcard is a string, and a query parameter is a
//     string, []string, uint64 or bool. One further argument is sent as the JSON body.
//   - witness:"allowed" lets witnesses make the request. Without this tag, only hosts may.
//   - timeout limits a remote call that takes no context. The default is [QuickTimeout].
//
// A request returns a value, an error or both. If it returns no error, a failed call yields the zero value.
type Host struct {
	// Domain describes a guest on this host, and lists what prevents its protection. If index is not 0, the host
	// first acts on the cluster's decisions up to that log index.
	Domain func(ctx context.Context, name string, index uint64) (
		apiv1.DomainInfo, error,
	) `route:"GET /v1/agent/domains/{name}?index" witness:"allowed"`

	// Definition returns a guest's domain XML, including secrets. A witness receives it encrypted.
	Definition func(ctx context.Context, name string) (
		string, error,
	) `route:"GET /v1/agent/domains/{name}/definition" witness:"allowed"`

	// Guests lists the guests on this host. It marks none of them as protected.
	Guests func(ctx context.Context) ([]apiv1.HostGuest, error) `route:"GET /v1/agent/guests" witness:"allowed"`

	// HookRisks returns the risks that this host's libvirt hooks are for any guest with a replica.
	HookRisks func(ctx context.Context) (finding.List, error) `route:"GET /v1/agent/hook-risks" witness:"allowed"`

	// Sightings reports the guests that run on this host, and those that it has a record of.
	Sightings func(ctx context.Context) (
		[]core.GuestReport, error,
	) `route:"GET /v1/agent/guest-reports" witness:"allowed"`

	// DiskCopies lists the copies of a guest's disks on this host.
	DiskCopies func(ctx context.Context, name string) (
		[]apiv1.DiskCopy, error,
	) `route:"GET /v1/agent/domains/{name}/copies" witness:"allowed"`

	// UnusedDisks lists the images and copies on this host that no guest runs from. If domain is not empty, it lists
	// only those of that guest.
	UnusedDisks func(ctx context.Context, domain string) (
		[]apiv1.UnusedDisk, error,
	) `route:"GET /v1/agent/unused-disks?domain" witness:"allowed"`

	// LeftBehind lists the own images and the snapshots that protected guests have on this host. If domain is not empty,
	// it lists only those of that guest.
	LeftBehind func(ctx context.Context, domain string) (
		[]apiv1.LeftBehind, error,
	) `route:"GET /v1/agent/left-behind?domain" witness:"allowed"`

	// DiskUsage lists the images and copies of all guests on this host, with their sizes.
	DiskUsage func(ctx context.Context) ([]apiv1.DiskUsage, error) `route:"GET /v1/agent/disk-usage" witness:"allowed"`

	// ImageInUse reports whether a guest on this host uses an image on a share, also as a backing file. The definition of
	// the guest with the given UUID counts only while that guest runs.
	ImageInUse func(ctx context.Context, uuid string, paths []string, inode uint64) (
		bool, error,
	) `route:"GET /v1/agent/image-in-use?uuid&path&inode"`

	// TakenNames lists the files that have been created under the names of a guest's set-aside images on this host, and
	// that no guest uses. The keys are the targets of the disks.
	TakenNames func(ctx context.Context, name string) (
		map[string]string, error,
	) `route:"GET /v1/agent/domains/{name}/taken-names" witness:"allowed"`

	// Needs returns what a running guest requires from a backup host. With copyShared, disks on shared storage are
	// replicated too.
	Needs func(ctx context.Context, name string, copyShared bool) (
		apiv1.GuestNeeds, error,
	) `route:"GET /v1/agent/domains/{name}/needs?copy-shared" witness:"allowed"`

	// PreviewMove says what a move of a guest on this host to another one would involve.
	PreviewMove func(ctx context.Context, name, to string) (
		apiv1.MovePreview, error,
	) `route:"GET /v1/agent/domains/{name}/move-preview?to" witness:"allowed"`

	// CheckMigration says why a running guest could only be booted on this host, or returns "".
	CheckMigration func(ctx context.Context, n apiv1.Needs) (string, error) `route:"POST /v1/agent/migration-check"`

	// Follow applies a change of a guest to its replica on this host. It lists the differences that remain.
	Follow func(ctx context.Context, name string, c apiv1.GuestChange) (
		[]string, error,
	) `route:"POST /v1/agent/domains/{name}/replica"`

	// SnapshotReplica takes a snapshot of a guest's replica on this host. The replica must have the given generation.
	SnapshotReplica func(ctx context.Context, name string, generation uint64) (
		apiv1.Snapshot, error,
	) `route:"POST /v1/agent/domains/{name}/replica/snapshots?generation"`

	// ReplicaChecksums reads block checksums of a guest's replica on this host, bypassing the page cache.
	ReplicaChecksums func(ctx context.Context, name string, q apiv1.ChecksumRequest) (
		apiv1.Octets, error,
	) `route:"POST /v1/agent/domains/{name}/replica/checksums"`

	// StalledStorage probes the storage of the paths and of a guest's replica on this host. It returns the parts that
	// do not answer within a second.
	StalledStorage func(ctx context.Context, name string, paths []string) (
		[]core.Part, error,
	) `route:"POST /v1/agent/domains/{name}/stalled-storage?path"`

	// NoteConnections stores the TCP connections to reset if this host boots the guest.
	NoteConnections func(
		ctx context.Context, name string, list []apiv1.Connection,
	) error `route:"PUT /v1/agent/domains/{name}/connections"`

	// PreparePorts stores the addresses to announce if this host takes a guest over, and reattaches the taps of its
	// replica. It describes a bridge port of the replica that does not forward yet, if there is one.
	PreparePorts func(ctx context.Context, name string, generation uint64, used []apiv1.SourceAddress) (
		string, error,
	) `route:"POST /v1/agent/domains/{name}/replica/ports?generation"`

	// ReplicaObstacle says why a guest could not write to the files of its replica on this host after a failover, or
	// returns "".
	ReplicaObstacle func(ctx context.Context, name string, generation uint64) (
		string, error,
	) `route:"GET /v1/agent/domains/{name}/replica/obstacle?generation"`

	// FlushReplica flushes a guest's replica on this host ahead of a move, and returns how many milliseconds that took.
	FlushReplica func(ctx context.Context, name string, generation uint64) (
		int64, error,
	) `route:"POST /v1/agent/domains/{name}/replica/flush?generation"`

	// FlattenReplica returns how many bytes of a guest's stale replica this host still has to copy to new raw
	// files, or 0 if that has ended. With start, it begins that copy. The guest must have no replica in the generation.
	// The body has the new storage pool of each disk that is moved, by target.
	FlattenReplica func(ctx context.Context, name string, generation uint64, start bool, pools map[string]string) (
		uint64, error,
	) `route:"POST /v1/agent/domains/{name}/replica/flatten?generation&start"`

	// Power stops or reboots a protected guest on this host. The event log attributes that to the given user.
	Power func(
		ctx context.Context, name string, reboot bool, user string, q apiv1.PowerRequest,
	) error `route:"POST /v1/agent/domains/{name}/power?reboot&user" witness:"allowed"`

	// Grow enlarges a disk of a protected guest on this host, on behalf of the given user.
	Grow func(ctx context.Context, name, user string, q apiv1.GrowRequest) (
		apiv1.Growth, error,
	) `route:"POST /v1/agent/domains/{name}/grow?user" witness:"allowed"`

	// GuestSnapshots lists libvirt's snapshots of a guest on this host.
	GuestSnapshots func(ctx context.Context, name, uuid string) (
		apiv1.GuestSnapshots, error,
	) `route:"GET /v1/agent/domains/{name}/snapshots?uuid" witness:"allowed"`

	// ChangeSnapshot checks, starts or follows a change of a guest's snapshots on this host, on behalf of the given user.
	ChangeSnapshot func(ctx context.Context, name, user string, q apiv1.SnapshotChangeRequest) (
		apiv1.SnapshotChange, error,
	) `route:"POST /v1/agent/domains/{name}/snapshots?user" witness:"allowed"`

	// Console opens or uses the console of a protected guest on this host, on behalf of the given user.
	Console func(ctx context.Context, name, user string, q apiv1.ConsoleRequest) (
		apiv1.Console, error,
	) `route:"POST /v1/agent/domains/{name}/console?user"`

	// Probe runs a health probe once from this host. If the probe fails, the error has the code "refused" and contains
	// the reason. The URL of a guest agent is agent:GUEST.
	Probe func(ctx context.Context, p core.Probe) error `route:"POST /v1/agent/probe" witness:"allowed"`

	// Bridges lists a running guest's bridges. They send probes to the other hosts for a few seconds.
	Bridges func(ctx context.Context, name string) (
		[]apiv1.Bridge, error,
	) `route:"GET /v1/agent/domains/{name}/bridges" witness:"allowed"`

	// CompareBridges lists how this host's bridges differ from a guest's current ones, or miss their probes.
	CompareBridges func(ctx context.Context, q apiv1.BridgeCheck) (
		[]string, error,
	) `route:"POST /v1/agent/bridges" witness:"allowed"`

	// ProbeNetwork counts the probes that this host has received from another in a guest network, and sends some back.
	ProbeNetwork func(ctx context.Context, q apiv1.NetworkProbe) (
		apiv1.NetworkProbeReply, error,
	) `route:"POST /v1/agent/network-probes"`

	// CPUModel returns a <cpu> element with all that this host offers to guests of a libvirt domain type, such as kvm.
	CPUModel func(ctx context.Context, domainType string) (string, error) `route:"GET /v1/agent/cpu?type"`

	// TSC returns the invariant time stamp counter that this host offers to guests.
	TSC func(ctx context.Context) (apiv1.TSC, error) `route:"GET /v1/agent/tsc"`

	// Paths tests the network from this node to the others. If "to" lists nodes, only those are tested.
	Paths func(ctx context.Context, to []string) (apiv1.Paths, error) `route:"GET /v1/agent/paths?to" witness:"allowed"`

	// MeasureLoad measures a guest's dirty rate and the link to the given backup host, which takes a few seconds. A
	// measurement that fails is reported in the result.
	MeasureLoad func(ctx context.Context, name, backup string) (
		apiv1.Load, error,
	) `route:"POST /v1/agent/domains/{name}/load?backup"`

	// Stats returns replication statistics for the guests and replicas on this host, by guest.
	Stats func() map[string]apiv1.Stats `route:"GET /v1/agent/stats" witness:"allowed"`

	// Places says where this host would keep its copies of a guest's disks.
	Places func(ctx context.Context, name, uuid string, disks []apiv1.Disk) (
		[]apiv1.DiskPlace, error,
	) `route:"POST /v1/agent/domains/{name}/places?uuid" witness:"allowed"`

	// Room returns this host's total and free capacity. A witness returns null.
	Room func() *apiv1.Room `route:"GET /v1/agent/room" witness:"allowed"`

	// History returns this host's measurements of the last hour. They cover the guest named by domain, or all guests
	// combined if that is empty.
	History func(domain string) apiv1.History `route:"GET /v1/agent/history?domain" witness:"allowed" timeout:"1s"`

	// Failovers lists the failovers that brought a guest to this host. The oldest comes first.
	Failovers func(name string) (
		[]apiv1.Failover, error,
	) `route:"GET /v1/agent/domains/{name}/failovers" witness:"allowed" timeout:"1s"`

	// ScaleStats returns statistics for the scale group members on this host, by guest.
	ScaleStats func() map[string]apiv1.ScaleStats `route:"GET /v1/agent/scale" witness:"allowed"`

	// Flows lists the flows of a scale group member on this host.
	Flows func(ctx context.Context, name string) ([]steer.Known, error) `route:"GET /v1/agent/domains/{name}/flows"`

	// Addresses lists the addresses that a scale group member has announced, by interface.
	Addresses func(ctx context.Context, name string) (
		[][]netip.Addr, error,
	) `route:"GET /v1/agent/domains/{name}/addresses"`

	// Inform makes this host learn the flows of a scale group's other members. The flows are those of the given
	// version of the group.
	Inform func(
		ctx context.Context, name string, version uint64,
	) error `route:"POST /v1/agent/domains/{name}/flows?version"`

	// MeetFunction pairs a network function's primary with its backup on this host. The request has the primary's
	// certificate, and the response has the backup's certificate and port.
	MeetFunction func(ctx context.Context, name string, q apiv1.FunctionMeeting) (
		apiv1.FunctionMeeting, error,
	) `route:"POST /v1/agent/functions/{name}/meet"`

	// The requests below have no route tag, because their wire format follows other rules: most share a route with
	// users' requests. Their routes are in api/routes.go, and hostcall.Connect lists their remote calls.

	// Assess returns the blockers that keep this host from being a guest's backup host, or else warnings about what would
	// differ for the guest here. It changes nothing. An error means that the host could not tell.
	Assess func(ctx context.Context, g apiv1.GuestNeeds) (finding.List, error)
	// Tune lists the changes to a guest's definition that would shorten its pauses. With q, it applies them.
	Tune func(ctx context.Context, name string, q *apiv1.TuneRequest) (apiv1.Tuning, error)
	// Disks returns the files that a guest last ran from. With q, it chooses the files for the next start.
	Disks func(ctx context.Context, name string, q *apiv1.DisksRequest) (apiv1.GuestDisks, error)
	// MoveDisks starts moving a running guest's disks out of disk_dir, or returns the progress of that move.
	MoveDisks func(ctx context.Context, name string, q apiv1.DiskMoveRequest) (apiv1.DiskMove, error)
	// Snapshot freezes a guest that runs on this host while its backup host takes a snapshot of the replica.
	Snapshot func(ctx context.Context, name string, q apiv1.SnapshotRequest) (apiv1.Snapshot, error)
	// ReadSnapshot reads from a snapshot on this host, or ends it.
	ReadSnapshot func(ctx context.Context, id string, q apiv1.SnapshotRead) (apiv1.Octets, error)
	// Rehearse starts a rehearsal of a guest's replica on this host, or returns its progress.
	Rehearse func(ctx context.Context, name string, q apiv1.RehearsalRequest) (apiv1.Rehearsal, error)
	// Verify starts, follows or stops a verification of the replica of a guest that runs on this host.
	Verify func(ctx context.Context, name string, q apiv1.VerifyRequest) (apiv1.Verification, error)

	// The requests below can only be made on the local node.

	// Check runs this node's preflight checks.
	Check func(ctx context.Context) []apiv1.CheckResult
	// ServeFunction supervises the program of a network function until its connection ends.
	ServeFunction func(name string, conn io.ReadWriteCloser) error
}
