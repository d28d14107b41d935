package api

import (
	"net/http"

	"github.com/prometheus/client_golang/prometheus/promhttp"
)

// route is a request that the API takes.
type route struct {
	pattern string       // its method and path, as http.ServeMux has them
	least   Role         // the users who may make it; for onlyNodes: none
	handler http.Handler // what it does
	does    string       // what it takes, what it answers, and what has happened then
}

// onlyNodes is for requests of root on a node, and of the nodes themselves. These may make all others, too.
const onlyNodes Role = ""

// routes are all there are. What a viewer may ask for has no secrets, and changes nothing; explain has hosts try whether a standby starts. The
// package's documentation has the same list, which a test compares.
func (s *Server) routes() []route {
	all := []route{
		{"GET /v1/status", Viewer, answer(s.status), "Status"},
		{"GET /v1/nodes", Viewer, answer(s.nodes), "[]NodeStatus"},
		{"GET /v1/health", Viewer, answer(s.judged(s.health)), "Health: is all well? ?domain=NAME: with one guest"},
		{"GET /v1/managers", Viewer, answer(s.managers), "Managers"},
		{"GET /v1/events", Viewer, answer(s.events), "[]core.Event; ?since=INDEX: after that one; ?wait=30s: not before there is one"},
		{"GET /v1/alarms", Viewer, s.onAnyLeader(s.activeAlarms), "[]Alarm, those that are not over"},
		{"GET /v1/if-dead", Viewer, s.onAnyLeader(s.ifDead), "[]core.HostDeath: what the death of each node would do to the guests there"},
		{"GET /v1/history", Viewer, answer(s.history), "History of the last hour, of all guests together; ?domain=NAME: of one"},
		{"GET /v1/guests", Viewer, answer(s.guests), "[]HostGuest, also those that nobody protects"},
		{"GET /v1/guests/{domain}/tuning", Viewer, answer(s.tuning), "Tuning: what would shorten its pauses; ?here: of a guest of this node"},
		{"GET /v1/guests/{domain}/disks", Viewer, answer(s.disks), "GuestDisks: from which files it ran last; ?here: of a guest of this node"},
		{"GET /v1/protections/{domain}", Viewer, answer(s.judged(s.guest)), "Guest"},
		{"GET /v1/protections/{domain}/copy", Viewer, answer(s.judged(s.firstCopy)), "FirstCopy; ?generation=N&backup=NODE: of the answer to POST"},
		{"GET /v1/protections/{domain}/explain", Viewer, s.onAnyLeader(s.explain), "core.Explanation"},
		{"GET /v1/protections/{domain}/failovers", Viewer, answer(s.failovers), "[]Failover, the oldest first: what took how long; also of a guest that is not protected any more"},
		{"GET /v1/nodes/{node}/drain", Viewer, answer(s.judged(s.drained)), "Drained: is it empty? ?until-restart: and may its host stop?"},
		{"GET /metrics", Viewer, promhttp.HandlerFor(s.Registry, promhttp.HandlerOpts{}), "for Prometheus"},
		{"GET /healthz", Viewer, probed(works), "ok, as text: this process works"},
		{"GET /readyz", Viewer, probed(s.notReady), "ok, as text; 503 with the reason while this node has not joined, or no manager leads"},

		{"POST /v1/events", Monitor, s.onAnyLeader(s.takeHostEvents), "[]HostEvent -> []HostEventResult: what a monitor says of hosts, as in OPNFV Doctor; also {event: HostEvent} and {events: []HostEvent}"},
		{"POST /events", Monitor, s.onAnyLeader(s.takeHostEvents), "the same"},
		{"PUT /events", Monitor, s.onAnyLeader(s.takeHostEvents), "the same, as Doctor's monitors send it"},
		{"GET /v1/check", Operator, answer(s.check), `[]CheckResult of this node; ?domain=NAME: of a guest of any node, the first row named "guest NAME"`},
		{"POST /v1/alarms/test", Operator, s.onAnyLeader(s.testAlarms), "[]AlarmTest: who has taken a harmless one"},
		{"POST /v1/guests/{domain}/tuning", Operator, answer(taking(s.tune)), "TuneRequest -> Tuning; the guest's definition is changed, or was before"},
		{"POST /v1/guests/{domain}/disks", Operator, answer(taking(s.changeDisks)), "DisksRequest -> GuestDisks; its next start takes them"},
		{"POST /v1/protections", Operator, s.onLeader(taking(s.protect)), "ProtectRequest -> Protected; the first copy has begun. ?keep-room: refused if a failure would then leave guests without a place"},
		{"PATCH /v1/protections/{domain}", Operator, s.onAnyLeader(taking(s.change)), "ChangeRequest -> core.Protection; a change of mode has begun, the others are in force"},
		{"DELETE /v1/protections/{domain}", Operator, s.onLeader(s.unprotect), "core.Protection, which has ended; ?force: also while its host is not heard"},
		{"POST /v1/protections/{domain}/failover", Operator, s.onLeader(taking(s.failover)), "FailoverRequest -> core.Protection; it has begun. ?home: the host to which it moves is its home from now on"},
		{"POST /v1/protections/{domain}/rehearsal", Operator, s.afterCatchUp(taking(s.rehearse)), "RehearsalRequest -> Rehearsal of its replica. Ask again until that is done"},
		{"POST /v1/nodes/{node}/drain", Operator, s.onAnyLeader(taking(s.drain)), "DrainRequest -> core.Node; it has begun"},
		{"POST /v1/nodes/{node}/undrain", Operator, s.onAnyLeader(s.undrain), "core.Node, which may be used again"},

		{"DELETE /v1/nodes/{node}", onlyNodes, s.onLeader(s.removeNode), "it is no node of the cluster any more"},
		{"POST /v1/managers", onlyNodes, s.onAnyLeader(s.chooseManagers), "Managers, whom the cluster chooses by itself from now on"},
		{"POST /v1/managers/{node}", onlyNodes, s.onLeader(s.addManager), "Managers, of whom it is one; ?unasked: nobody has ordered it"},
		{"DELETE /v1/managers/{node}", onlyNodes, s.decided(maxRequest, s.removeManager), "Managers, of whom it is none any more"},
		{"POST /v1/recover", onlyNodes, answer(taking(s.recover)), "RecoverRequest -> Managers; this one goes on without hosts that are gone for good"},
		{"GET /v1/users", onlyNodes, answer(s.users), "[]User, who use this API from machines that are no nodes"},
		{"POST /v1/users", onlyNodes, s.onLeader(taking(s.addUser)), "User, with a certificate that counts from now on"},
		{"DELETE /v1/users/{name}", onlyNodes, s.onLeader(s.removeUser), "the user is refused from now on"},
		{"GET /v1/state", onlyNodes, s.onAnyLeader(s.saveState), "the agreed state as a file (package saved), with secrets"},
		{"POST /v1/state/restore", onlyNodes, s.decided(maxState, s.lead(false, taking(s.restoreState))), "RestoreRequest -> RestoreResult"},

		{"POST /v1/guests/{domain}/disk-move", onlyNodes, s.afterCatchUp(taking(s.moveDisks)), "DiskMoveRequest -> DiskMove; its disks leave disk_dir. Ask again until that is done"},
		{"POST /v1/guests/{domain}/snapshots", onlyNodes, s.afterCatchUp(taking(s.snapshot)), "SnapshotRequest -> Snapshot of its replica, with secrets; it ends when nobody reads it"},
		{"POST /v1/snapshots/{id}", onlyNodes, answer(taking(s.readSnapshot)), "SnapshotRead -> the checksums and blocks, as octets; ?node=NAME: who has it"},

		{"GET /v1/nodes/{node}/chaos", onlyNodes, s.atNode(s.chaos), "Chaos: what that host does to itself, and who would suffer there"},
		{"PUT /v1/nodes/{node}/chaos", onlyNodes, s.atNode(taking(s.claimChaos)), "ChaosClaim -> Chaos; for half a minute only this campaign may have that host fail"},
		{"POST /v1/nodes/{node}/chaos", onlyNodes, s.atNode(taking(s.beginChaos)), "ChaosOrder; that host has begun to do it to itself, and undoes it"},

		{"POST /v1/propose", onlyNodes, s.onLeader(taking(s.propose)), "core.Command, which has taken effect"},
		{"POST /v1/hand-over", onlyNodes, answer(s.handOver), "another manager leads"},
		{"GET /v1/log-status", onlyNodes, answer(s.logStatus), "LogStatus; from a node that waits to take part, too"},
		{"POST /v1/nodes/{node}/lost-log", onlyNodes, s.onLeader(taking(s.reportLostLog)), "core.Node, which starts without its log: it has no vote any more"},
		{"GET /v1/agent/domains/{name}", onlyNodes, answer(s.agentDomain), "DomainInfo of this host; ?index=N: once it has seen to what the state of that index asks of it"},
		{"GET /v1/agent/domains/{name}/definition", onlyNodes, ofGuest(s.Agent.Definition), "its XML, a string, with secrets"},
		{"GET /v1/agent/domains/{name}/needs", onlyNodes, answer(s.agentNeeds), "GuestNeeds of a guest that runs there"},
		{"POST /v1/agent/backup-check", onlyNodes, answer(taking(s.backupCheck)), "GuestNeeds -> what the guest would have otherwise there, or why that host cannot take it; ?try: it also starts a standby, and ends it"},
		{"POST /v1/agent/domains/{name}/replica", onlyNodes, answer(taking(s.followGuest)), "GuestChange -> what the replica there has otherwise than the guest, which it follows"},
		{"POST /v1/agent/domains/{name}/replica/snapshots", onlyNodes, answer(s.snapshotReplica), "Snapshot of the replica there; ?generation=N: of the protection"},
		{"PUT /v1/agent/domains/{name}/connections", onlyNodes, answer(taking(s.noteConnections)), "[]Connection, which that host tickles if it boots the guest"},
		{"GET /v1/agent/domains/{name}/bridges", onlyNodes, ofGuest(s.Agent.Bridges), "[]Bridge of a guest that runs there; for some seconds they call those of other hosts"},
		{"POST /v1/agent/bridges", onlyNodes, answer(taking(s.compareBridges)), "BridgeCheck -> what a guest would have otherwise on the bridges there"},
		{"POST /v1/agent/probe", onlyNodes, answer(taking(s.agentProbe)), "core.Probe; refused with the reason why it fails from there"},
		{"GET /v1/agent/paths", onlyNodes, answer(s.agentPaths), "Paths: what gets through from this node to others; ?to=NODE, once for each: to these"},
		{"GET /v1/agent/domains/{name}/failovers", onlyNodes, answer(s.agentFailovers), "[]Failover, those that have brought the guest to this host"},
		{"GET /v1/agent/stats", onlyNodes, known(s.Agent.Stats), "Stats by domain, for the primaries here"},
		{"GET /v1/agent/room", onlyNodes, known(s.Agent.Room), "Room of this host; null: it has no guests"},
		{"GET /v1/agent/history", onlyNodes, answer(s.agentHistory), "History, as this host has measured it; ?domain=NAME"},
		{"GET /v1/agent/guests", onlyNodes, ofHost(s.Agent.Guests), "[]HostGuest of this host"},
		{"GET /v1/agent/scale", onlyNodes, known(s.Agent.ScaleStats), "ScaleStats by domain, of the members of scale groups here"},
		{"GET /v1/agent/domains/{name}/flows", onlyNodes, ofGuest(s.Agent.Flows), "[]steer.Known, the flows of a member that runs there"},
		{"GET /v1/agent/domains/{name}/addresses", onlyNodes, ofGuest(s.Agent.Addresses), "[][]netip.Addr, those that such a member has said that it has, by network card"},
		{"POST /v1/agent/domains/{name}/flows", onlyNodes, answer(s.agentInform), "the host has heard of the flows of the group's other members; ?version=N: in that version of the group"},
		{"POST /v1/agent/functions/{name}", onlyNodes, http.HandlerFunc(s.joinFunction), "an upgrade to the protocol of network functions (package talk), for their programs on this host"},
		{"POST /v1/agent/functions/{name}/meet", onlyNodes, answer(taking(s.meetFunction)), "FunctionMeeting of a function's master -> that of its backup here, which takes its log"},
		{"GET /v1/agent/guest-reports", onlyNodes, ofHost(s.Agent.Sightings), "[]core.GuestReport, what this host knows of its guests"},
	}
	for _, x := range s.AddOns {
		x.Routes(s.addOn(), func(pattern string, least Role, h http.Handler, does string) {
			all = append(all, route{pattern, least, h, does})
		})
	}
	return all
}

// allows says whether a user with a role may make the request. What a monitor may do, an operator may do as well, and a viewer not.
func (r route) allows(role Role) bool {
	switch role {
	case Operator:
		return r.least != onlyNodes
	case Viewer, Monitor:
		return r.least == role
	}
	return false
}
