// Package api is the server of hamgr's HTTP API. Its requests and answers, and a client, are in package client, which needs no libvirt.
//
// Every node serves it, on a unix socket and on the management network. What changes the
// cluster runs on the leader; any other node sends such a request on, once. Answers are
// JSON; a failure is {"error": {"code", "message", "advice"}} with a status to match.
//
// These are the requests, the least role of a user who may make them, and what they take and answer. An operator may do what a viewer
// may. Root on a node may do everything, and so may other nodes:
//
//	GET    /v1/status                              viewer   Status
//	GET    /v1/nodes                               viewer   []NodeStatus
//	GET    /v1/health                              viewer   Health: is all well? ?domain=NAME: with one guest
//	GET    /v1/managers                            viewer   Managers
//	GET    /v1/events                              viewer   []core.Event; ?since=INDEX: after that one; ?wait=30s: not before there is one
//	GET    /v1/alarms                              viewer   []Alarm, those that are not over
//	GET    /v1/if-dead                             viewer   []core.HostDeath: what the death of each node would do to the guests there
//	GET    /v1/history                             viewer   History of the last hour, of all guests together; ?domain=NAME: of one
//	GET    /v1/guests                              viewer   []HostGuest, also those that nobody protects
//	GET    /v1/guests/{domain}/tuning              viewer   Tuning: what would shorten its pauses; ?here: of a guest of this node
//	GET    /v1/guests/{domain}/disks               viewer   GuestDisks: from which files it ran last; ?here: of a guest of this node
//	GET    /v1/protections/{domain}                viewer   Guest
//	GET    /v1/protections/{domain}/copy           viewer   FirstCopy; ?generation=N&backup=NODE: of the answer to POST
//	GET    /v1/protections/{domain}/explain        viewer   core.Explanation
//	GET    /v1/protections/{domain}/failovers      viewer   []Failover, the oldest first: what took how long; also of a guest that is not protected any more
//	GET    /v1/nodes/{node}/drain                  viewer   Drained: is it empty? ?until-restart: and may its host stop?
//	GET    /metrics                                viewer   for Prometheus
//	GET    /healthz                                viewer   ok, as text: this process works
//	GET    /readyz                                 viewer   ok, as text; 503 with the reason while this node has not joined, or no manager leads
//	POST   /v1/events                              monitor  []HostEvent -> []HostEventResult: what a monitor says of hosts, as in OPNFV Doctor; also {event: HostEvent} and {events: []HostEvent}
//	POST   /events                                 monitor  the same
//	PUT    /events                                 monitor  the same, as Doctor's monitors send it
//	GET    /v1/check                               operator []CheckResult of this node; ?domain=NAME: of a guest of any node, the first row named "guest NAME"
//	POST   /v1/alarms/test                         operator []AlarmTest: who has taken a harmless one
//	POST   /v1/guests/{domain}/tuning              operator TuneRequest -> Tuning; the guest's definition is changed, or was before
//	POST   /v1/guests/{domain}/disks               operator DisksRequest -> GuestDisks; its next start takes them
//	POST   /v1/protections                         operator ProtectRequest -> Protected; the first copy has begun. ?keep-room: refused if a failure would then leave guests without a place
//	PATCH  /v1/protections/{domain}                operator ChangeRequest -> core.Protection; a change of mode has begun, the others are in force
//	DELETE /v1/protections/{domain}                operator core.Protection, which has ended; ?force: also while its host is not heard
//	POST   /v1/protections/{domain}/failover       operator FailoverRequest -> core.Protection; it has begun. ?home: the host to which it moves is its home from now on
//	POST   /v1/protections/{domain}/rehearsal      operator RehearsalRequest -> Rehearsal of its replica. Ask again until that is done
//	POST   /v1/nodes/{node}/drain                  operator DrainRequest -> core.Node; it has begun
//	POST   /v1/nodes/{node}/undrain                operator core.Node, which may be used again
//	DELETE /v1/nodes/{node}                        root     it is no node of the cluster any more
//	POST   /v1/managers                            root     Managers, whom the cluster chooses by itself from now on
//	POST   /v1/managers/{node}                     root     Managers, of whom it is one; ?unasked: nobody has ordered it
//	DELETE /v1/managers/{node}                     root     Managers, of whom it is none any more
//	POST   /v1/recover                             root     RecoverRequest -> Managers; this one goes on without hosts that are gone for good
//	GET    /v1/users                               root     []User, who use this API from machines that are no nodes
//	POST   /v1/users                               root     User, with a certificate that counts from now on
//	DELETE /v1/users/{name}                        root     the user is refused from now on
//	GET    /v1/state                               root     the agreed state as a file (package saved), with secrets
//	POST   /v1/state/restore                       root     RestoreRequest -> RestoreResult
//	POST   /v1/guests/{domain}/disk-move           root     DiskMoveRequest -> DiskMove; its disks leave disk_dir. Ask again until that is done
//	POST   /v1/guests/{domain}/snapshots           root     SnapshotRequest -> Snapshot of its replica, with secrets; it ends when nobody reads it
//	POST   /v1/snapshots/{id}                      root     SnapshotRead -> the checksums and blocks, as octets; ?node=NAME: who has it
//	GET    /v1/nodes/{node}/chaos                  root     Chaos: what that host does to itself, and who would suffer there
//	PUT    /v1/nodes/{node}/chaos                  root     ChaosClaim -> Chaos; for half a minute only this campaign may have that host fail
//	POST   /v1/nodes/{node}/chaos                  root     ChaosOrder; that host has begun to do it to itself, and undoes it
//	POST   /v1/propose                             root     core.Command, which has taken effect
//	POST   /v1/hand-over                           root     another manager leads
//	GET    /v1/log-status                          root     LogStatus; from a node that waits to take part, too
//	POST   /v1/nodes/{node}/lost-log               root     core.Node, which starts without its log: it has no vote any more
//	GET    /v1/agent/domains/{name}                root     DomainInfo of this host; ?index=N: once it has seen to what the state of that index asks of it
//	GET    /v1/agent/domains/{name}/definition     root     its XML, a string, with secrets
//	GET    /v1/agent/domains/{name}/needs          root     GuestNeeds of a guest that runs there
//	POST   /v1/agent/backup-check                  root     GuestNeeds -> what the guest would have otherwise there, or why that host cannot take it; ?try: it also starts a standby, and ends it
//	POST   /v1/agent/domains/{name}/replica        root     GuestChange -> what the replica there has otherwise than the guest, which it follows
//	POST   /v1/agent/domains/{name}/replica/snapshots root     Snapshot of the replica there; ?generation=N: of the protection
//	PUT    /v1/agent/domains/{name}/connections    root     []Connection, which that host tickles if it boots the guest
//	GET    /v1/agent/domains/{name}/bridges        root     []Bridge of a guest that runs there; for some seconds they call those of other hosts
//	POST   /v1/agent/bridges                       root     BridgeCheck -> what a guest would have otherwise on the bridges there
//	POST   /v1/agent/probe                         root     core.Probe; refused with the reason why it fails from there
//	GET    /v1/agent/paths                         root     Paths: what gets through from this node to others; ?to=NODE, once for each: to these
//	GET    /v1/agent/domains/{name}/failovers      root     []Failover, those that have brought the guest to this host
//	GET    /v1/agent/stats                         root     Stats by domain, for the primaries here
//	GET    /v1/agent/room                          root     Room of this host; null: it has no guests
//	GET    /v1/agent/history                       root     History, as this host has measured it; ?domain=NAME
//	GET    /v1/agent/guests                        root     []HostGuest of this host
//	GET    /v1/agent/scale                         root     ScaleStats by domain, of the members of scale groups here
//	GET    /v1/agent/domains/{name}/flows          root     []steer.Known, the flows of a member that runs there
//	GET    /v1/agent/domains/{name}/addresses      root     [][]netip.Addr, those that such a member has said that it has, by network card
//	POST   /v1/agent/domains/{name}/flows          root     the host has heard of the flows of the group's other members; ?version=N: in that version of the group
//	POST   /v1/agent/functions/{name}              root     an upgrade to the protocol of network functions (package talk), for their programs on this host
//	POST   /v1/agent/functions/{name}/meet         root     FunctionMeeting of a function's master -> that of its backup here, which takes its log
//	GET    /v1/agent/guest-reports                 root     []core.GuestReport, what this host knows of its guests
//	GET    /v1/scale-groups                        viewer   []ScaleGroup, each with what its hosts measure
//	GET    /v1/scale-groups/{group}                viewer   ScaleGroup
//	POST   /v1/scale-groups                        operator ScaleCreateRequest -> ScaleGroup; its copies are being started
//	PATCH  /v1/scale-groups/{group}                operator ScaleRequest -> ScaleGroup; it has begun
//	DELETE /v1/scale-groups/{group}                operator core.ScaleGroup, which has ended; its last member runs on
//
// Answers with an as_of can be waited for: ?wait=30s has one come when nothing more is to be waited for, or when the time is over. With
// &since=AS_OF of the last answer it also comes when there is something new. A node has room for 256 requests that wait.
package api
