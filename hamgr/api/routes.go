package api

import (
	"net/http"

	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/hamgr/hamgr/hamgr/apiv1"
)

// routes returns all routes: those below, those of the add-ons, and those derived from hosts.Host. A route for viewers
// must return no secrets and change nothing, although explain does start test standbys.
func (s *Server) routes() []route {
	all := []route{
		{"GET /v1/status", apiv1.Viewer, answer(s.statusOrLocal),
			"Status: Get the status of the cluster, its hosts and its guests. ?local: Ask no other node if this one " +
				"is up to date. Statistics and the state of other hosts may then be missing. ?host=NAME: " +
				"Return only the nodes and the guests that use this host, without problems, capacity and most " +
				"statistics. An empty name means the responding node."},
		{"GET /v1/nodes", apiv1.Viewer, answer(s.nodes),
			"[]NodeStatus: List the hosts and witnesses."},
		{"GET /v1/health", apiv1.Viewer, answer(s.longPoll(s.health)),
			"Health: Check the health of the cluster. ?domain=NAME: Check only this guest."},
		{"GET /v1/managers", apiv1.Viewer, answer(s.managers),
			"Managers: List the managers."},
		{"GET /v1/events", apiv1.Viewer, answer(s.events),
			"[]core.Event: List events. ?since=INDEX: Return only later events. ?wait=DURATION: Wait up to this " +
				"long for an event. ?domain=NAME: Only this guest's. ?node=NAME: Only this node's."},
		{"GET /v1/alarms", apiv1.Viewer, s.orStale(s.activeAlarms, s.staleAlarms),
			"[]Alarm: List the active alarms."},
		{"GET /v1/if-dead", apiv1.Viewer, s.orStale(s.ifDead, s.noForecast),
			"[]core.HostDeath: Predict how the failure of each host would affect its guests."},
		{"GET /v1/if-network-fails", apiv1.Viewer, s.orStale(s.ifNetworkFails, s.noForecast),
			"NetworkImpact: Predict how a failure of the management network would affect the guests."},
		{"POST /v1/plan", apiv1.Viewer, s.onAnyLeader(s.limitingPlans(taking(s.plan))),
			"Work -> []core.GuestPlan: Predict what a drain, a move or a balance would do to each guest. " +
				"Nothing is changed."},
		{"GET /v1/history", apiv1.Viewer, answer(s.history),
			"History: Get the last hour of measurements, for all guests combined. ?domain=NAME: Return only this " +
				"guest."},
		{"GET /v1/guests", apiv1.Viewer, answer(s.guests),
			"[]HostGuest: List all guests, including unprotected ones. ?last-known: Add the unprotected guests that " +
				"this node last listed as running on hosts that no longer respond."},
		{"GET /v1/unused-disks", apiv1.Viewer, answer(s.unusedDisks),
			"[]UnusedDisk: List the images and copies on all hosts that no guest runs from. ?domain=NAME: Return only " +
				"those of this guest."},
		{"GET /v1/left-behind", apiv1.Viewer, answer(s.leftBehind),
			"[]LeftBehind: List the own images and the snapshots of protected guests, which stay on their hosts. " +
				"?domain=NAME: Return only those of this guest. ?host=NAME: Return only those on this host."},
		{"GET /v1/disk-usage", apiv1.Viewer, answer(s.diskUsage),
			"[]DiskUsage: List the images and copies on all hosts, with the space that they occupy."},
		{"GET /v1/guests/{domain}/tuning", apiv1.Viewer, answer(s.tuning),
			"Tuning: List changes that would shorten a guest's checkpoint pauses. ?here: Look only on this host."},
		{"GET /v1/guests/{domain}/disks", apiv1.Viewer, answer(s.disks),
			"GuestDisks: Get the disk files that a guest last ran from. ?here: Look only on this host."},
		{"GET /v1/protections/{domain}", apiv1.Viewer, answer(s.longPoll(s.guest)),
			"Guest: Get the status of a protected guest. ?brief: Do not compare its QEMU with that of all hosts."},
		{"GET /v1/protections/{domain}/copy", apiv1.Viewer, answer(s.longPoll(s.firstCopy)),
			"FirstCopy: Get the progress of the initial sync. ?generation=N: The generation returned by POST " +
				"/v1/protections. ?backup=NODE: The backup host returned by that request."},
		{"GET /v1/protections/{domain}/explain", apiv1.Viewer,
			s.orStale(s.limited("explanations", onGuest(s.protection, s.explainWithWait)), s.explainStale),
			"core.Explanation: Explain a guest's state and what hamgr will do next."},
		{"GET /v1/protections/{domain}/failovers", apiv1.Viewer, answer(s.failovers),
			"[]Failover: List a guest's failovers with their timings. The oldest comes first. The guest need not " +
				"be protected any more."},
		{"GET /v1/protections/{domain}/snapshots", apiv1.Viewer, s.afterCatchUp(onGuest(s.protection, s.guestSnapshots)),
			"GuestSnapshots: List libvirt's snapshots of a guest, on the host that has its own images."},
		{"GET /v1/nodes/{node}/drain", apiv1.Viewer, answer(s.longPoll(s.drained)),
			"Drained: Get the progress of a drain. ?until-restart: Also check that the host can be shut down."},
		{"GET /metrics", apiv1.Viewer, promhttp.HandlerFor(s.Registry, promhttp.HandlerOpts{}),
			"text: Get metrics in the Prometheus format."},
		{"GET /healthz", apiv1.Viewer, healthEndpoint(alwaysLive),
			"text: Check that the daemon is running."},
		{"GET /readyz", apiv1.Viewer, healthEndpoint(s.notReady),
			"text: Check that the node is ready. Returns 503 and the reason if the node has not joined or the " +
				"cluster has no leader."},

		{"POST /v1/events", apiv1.Monitor, s.onAnyLeader(s.takeHostEvents),
			"[]HostEvent -> []HostEventResult: Report host events from an external monitor. The format is that of " +
				"OPNFV Doctor. The body can also be an object with the key event or events."},
		{"POST /events", apiv1.Monitor, s.onAnyLeader(s.takeHostEvents),
			"[]HostEvent -> []HostEventResult: Report host events (alias of POST /v1/events)."},
		{"PUT /events", apiv1.Monitor, s.onAnyLeader(s.takeHostEvents),
			"[]HostEvent -> []HostEventResult: Report host events (alias used by OPNFV Doctor monitors)."},
		{"GET /v1/check", apiv1.Operator, answer(awaitingAgent(s.check)),
			"[]CheckResult: Check this node's setup. ?domain=NAME: Check whether this guest can be protected " +
				"instead. It can be on any host. ?copy-shared: Check it as for a request with copy_shared. " +
				"?overlay: Check it as for a request with overlay. ?mode=MODE: Check it for this protection mode. " +
				"?accept=CODES: Check it as for a request that accepts these risks, separated by commas. " +
				"?explicit=KEYS: Check it as for a request with these keys in explicit. " +
				"?measure: Also measure an unprotected guest and its link, and " +
				"predict the overhead."},
		{"POST /v1/alarms/test", apiv1.Operator, answer(s.testAlarms),
			"[]AlarmTest: Send a test alarm from every manager to each of its receivers."},
		{"POST /v1/guests/{domain}/tuning", apiv1.Operator, answer(taking(s.tune)),
			"TuneRequest -> Tuning: Apply tuning changes to a guest's definition."},
		{"POST /v1/guests/{domain}/disks", apiv1.Operator, answer(taking(s.changeDisks)),
			"DisksRequest -> GuestDisks: Choose the disks for a guest's next start."},
		{"POST /v1/protections", apiv1.Operator, s.onLeader(s.limited("new protections", taking(s.protect))),
			"ProtectRequest -> Protected: Protect a guest. Returns when the initial sync has started. ?keep-room: " +
				"Refuse if the cluster would lose its N+1 capacity."},
		{"POST /v1/plan-check", apiv1.Operator, s.onAnyLeader(s.limited("checks", taking(s.checkPlanStep))),
			"PlanStep -> PlanStepResult: Check whether a guest could be protected, changed or unprotected. " +
				"Nothing is changed."},
		{"PATCH /v1/protections/{domain}", apiv1.Operator, s.onAnyLeader(s.limited("policy changes", taking(s.change))),
			"ChangeRequest -> core.Protection: Change a guest's protection policy. A mode change continues in the " +
				"background. ?keep-protectable: Refuse to suspend replication if the guest could not get a new " +
				"replica."},
		{"DELETE /v1/protections/{domain}", apiv1.Operator,
			s.onLeader(s.limited("removals", onGuest(s.protection, s.unprotect))),
			"core.Protection: Stop protecting a guest. ?force: Proceed even if the guest's host is unreachable."},
		{"POST /v1/protections/{domain}/failover", apiv1.Operator, s.onLeader(s.limitingStarts(onGuest(s.protection, s.failover))),
			"FailoverRequest -> core.Protection: Start a move or failover to the backup host. ?home: Make the " +
				"destination the guest's preferred host."},
		{"POST /v1/protections/{domain}/move", apiv1.Operator, s.onLeader(onGuest(s.protection, s.moveOff)),
			"FailoverRequest -> core.Protection: Move a guest that is off, without starting it. ?home: Make the " +
				"destination the guest's preferred host."},
		{"DELETE /v1/protections/{domain}/failover", apiv1.Operator, s.onLeader(onGuest(s.protection, s.cancelMove)),
			"core.Protection: Cancel a move that is still copying the guest to its destination."},
		{"POST /v1/protections/{domain}/stop", apiv1.Operator, s.afterCatchUp(s.power(false)),
			"PowerRequest -> core.Protection: Shut a guest down. The shutdown continues in the background."},
		{"POST /v1/protections/{domain}/reboot", apiv1.Operator, s.afterCatchUp(s.power(true)),
			"PowerRequest -> core.Protection: Reboot a guest. The reboot continues in the background."},
		{"DELETE /v1/protections/{domain}/power", apiv1.Operator, s.onLeader(onGuest(s.protection, s.cancelPower)),
			"core.Protection: Cancel a pending stop or reboot. A shutdown that the guest has begun continues."},
		{"POST /v1/protections/{domain}/grow", apiv1.Operator, s.afterCatchUp(taking(s.grow)),
			"GrowRequest -> Growth: Enlarge a disk of a guest that is solo."},
		{"POST /v1/protections/{domain}/snapshots", apiv1.Operator, s.afterCatchUp(onGuest(s.protection, s.changeSnapshot)),
			"SnapshotChangeRequest -> SnapshotChange: Create a snapshot, revert to one or delete one. Except in a dry run, " +
				"the guest must be off or solo on the host of its own images. Repeat the request with the ID of the " +
				"response until it is done."},
		{"POST /v1/protections/{domain}/console", apiv1.Operator, answer(onGuest(s.runningGuest, s.console)),
			"ConsoleRequest -> Console: Open or use a guest's serial console or display. Witnesses are refused."},
		{"POST /v1/protections/{domain}/keep", apiv1.Operator, s.onLeader(onGuest(s.protection, s.keepCopy)),
			"KeepRequest -> core.Protection: Choose between a guest's diverged copies. The switch continues in " +
				"the background."},
		{"POST /v1/protections/{domain}/rehearsal", apiv1.Operator, s.afterCatchUp(taking(s.rehearse)),
			"RehearsalRequest -> Rehearsal: Test a guest's replica. Repeat the request until the rehearsal is " +
				"done."},
		{"POST /v1/protections/{domain}/verification", apiv1.Operator, s.afterCatchUp(taking(s.verify)),
			"VerifyRequest -> Verification: Compare the replica's disks with the guest's, and repair differences. " +
				"Repeat the request with the ID and node of the response until it is done."},
		{"POST /v1/nodes/{node}/drain", apiv1.Operator, s.onAnyLeader(taking(s.drain)),
			"DrainRequest -> core.Node: Start moving all protected guests off a host."},
		{"POST /v1/nodes/{node}/undrain", apiv1.Operator, s.onAnyLeader(s.undrain),
			"core.Node: Return a drained host to service."},

		{"DELETE /v1/nodes/{node}", anyNode, s.onLeader(s.afterKeyDeletion(s.removeNode)),
			"nothing: Remove a node from the cluster."},
		{"POST /v1/managers", anyNode, s.onAnyLeader(s.chooseManagers),
			"Managers: Let the cluster choose its managers automatically."},
		{"POST /v1/managers/{node}", anyNode, s.onLeader(s.addManager),
			"Managers: Make a node a manager. ?unasked: Mark the change as automatic. Nodes use this internally."},
		{"DELETE /v1/managers/{node}", anyNode, s.decided(maxRequest, s.removeManager),
			"Managers: Remove a node from the managers."},
		{"POST /v1/recover", anyNode, answer(taking(s.recover)),
			"RecoverRequest -> Managers: Recover a cluster that has permanently lost its quorum."},
		{"GET /v1/users", anyNode, answer(s.users),
			"[]User: List the remote users."},
		{"POST /v1/users", onlyHosts, s.onLeader(taking(s.addUser)),
			"User -> nothing: Add a remote user. The certificate replaces any earlier one of that user."},
		{"DELETE /v1/users/{name}", anyNode, s.onLeader(s.removeUser),
			"nothing: Remove a remote user."},
		{"POST /v1/config/reload", onlyHosts, answer(s.reload),
			"Reloaded: Apply this node's configuration file. If the file is invalid, nothing changes."},
		{"GET /v1/state", onlyHosts, s.decided(maxRequest, s.unsealingState(s.lead(true, s.saveState))),
			"object: Export the cluster state. The response contains secrets."},
		{"POST /v1/state/restore", onlyHosts,
			s.decided(maxState, s.sealingState(s.lead(false, taking(s.restoreState)))),
			"RestoreRequest -> RestoreResult: Restore an exported cluster state."},

		{"GET /v1/protections/{domain}/definition", onlyHosts,
			s.afterCatchUp(onGuest(s.runningGuest, s.runningDefinition)),
			"string: Get the domain XML of a running guest from its host. The response contains secrets."},
		{"POST /v1/guests/{domain}/disk-move", onlyHosts, s.afterCatchUp(taking(s.moveDisks)),
			"DiskMoveRequest -> DiskMove: Move a guest's disks out of disk_dir. Repeat the request with the ID of " +
				"the response until the move is done."},
		{"POST /v1/guests/{domain}/snapshots", onlyHosts, s.afterCatchUp(taking(s.snapshot)),
			"SnapshotRequest -> Snapshot: Take a snapshot of a guest's replica. It contains secrets, and expires " +
				"when it is no longer read. ?here: Look only on this host."},
		{"POST /v1/protections/{domain}/backup-report", onlyHosts, s.onAnyLeader(onGuest(s.protection, s.reportBackup)),
			"BackupReport -> nothing: Record the result of a backup, which raises or clears the backup alarm."},
		{"POST /v1/protections/{domain}/backup-mismatch", onlyHosts,
			s.onAnyLeader(onGuest(s.protection, s.reportBackupMismatch)),
			"BackupMismatch -> nothing: Record that a backup has found an unexplained change in the replica, which " +
				"raises the mismatch alarm."},
		{"POST /v1/protections/{domain}/backup-claim", onlyHosts, s.onAnyLeader(s.limitingClaims(taking(s.claimBackup))),
			"BackupClaimRequest -> BackupTurn: Ask whether a host should make the guest's scheduled backup."},
		{"POST /v1/backup-claims", onlyHosts,
			s.decided(maxState, s.lead(true, s.limitingClaims(taking(s.claimBackups)))),
			"BackupShareRequest -> BackupShare: Ask for a host's share of the scheduled backups."},
		{"POST /v1/snapshots/{id}", onlyHosts, answer(taking(s.readSnapshot)),
			"SnapshotRead -> octets: Read checksums and blocks from a snapshot. ?node=NAME: The host that holds " +
				"the snapshot."},

		{"GET /v1/nodes/{node}/chaos", onlyHosts, s.atNode(s.chaos),
			"Chaos: Get the fault that is active on a host, and the guests that a fault would affect."},
		{"PUT /v1/nodes/{node}/chaos", onlyHosts, s.atNode(taking(s.claimChaos)),
			"ChaosClaim -> Chaos: Reserve a host for one chaos campaign for 30 seconds."},
		{"POST /v1/nodes/{node}/chaos", onlyHosts, s.atNode(taking(s.beginChaos)),
			"ChaosOrder -> nothing: Inject a fault on a host. The host reverts the fault automatically."},

		{"POST /v1/propose", anyNode, s.onLeader(taking(s.propose)),
			"core.Command -> nothing: Commit a command to the Raft log (internal)."},
		{"POST /v1/hand-over", anyNode, answer(s.handOver),
			"nothing: Transfer leadership to another manager (internal)."},
		{"GET /v1/log-state", anyNode, answer(s.logState),
			"object: Get the committed state, for a node that cannot store its Raft log (internal). " +
				"?after=INDEX: Wait briefly for a state with a higher index."},
		{"GET /v1/log-status", anyNode, answer(s.logStatus),
			"LogStatus: Get the state of this node's Raft log (internal). Also works while the node is waiting to " +
				"join."},
		{"POST /v1/nodes/{node}/lost-log", anyNode, s.onLeader(taking(s.reportLostLog)),
			"core.Node -> nothing: Remove the vote of a node that has lost its Raft log (internal)."},
		{"GET /v1/voters", anyNode, s.onAnyLeader(s.voters),
			"map[string]string: Get the managers' addresses, as confirmed by a majority (internal)."},
		{"GET /v1/debug/goroutines", onlyHosts, answer(goroutines),
			"octets: Get the daemon's stack traces as text."},
		{"GET /v1/agent/ca-key-status", anyNode, answer(s.caKeyStatus),
			"CAKeyStatus: Report whether this node has the CA key."},
		{"GET /v1/agent/host-key", onlyHosts, answer(s.hostKey),
			"octets: Get the secret key that hides guest definitions from witnesses."},
		{"POST /v1/agent/assessment", anyNode, answer(taking(s.sealedAssessment)),
			"GuestNeeds -> finding.List: List what keeps this host from being a guest's backup host, or else what " +
				"would differ for the guest. ?try: Also start a test replica briefly."},
		{"POST /v1/agent/backup-check", anyNode, answer(taking(s.sealedBackupCheck)),
			"GuestNeeds -> []string: Check whether this host can be a guest's backup host. Lists what would " +
				"differ for the guest. ?try: Also start a test replica briefly."},
		{"GET /v1/agent/receivers", anyNode, answer(s.listReceivers),
			"[]AlarmReceiver: List this node's alarm receivers and their delivery failures."},
		{"POST /v1/agent/alarm-test", anyNode, answer(s.testOwnAlarms),
			"[]AlarmTest: Send a test alarm from this node."},
		{"POST /v1/agent/functions/{name}", onlyHosts, http.HandlerFunc(s.joinFunction),
			"nothing: Upgrade the connection to the protocol for network functions on this host."},
	}
	for _, x := range s.AddOns {
		x.Routes(s.addOn(), func(pattern string, least apiv1.Role, h http.Handler, does string) {
			all = append(all, route{pattern, least, h, does})
		})
	}
	return s.markingStale(append(all, s.hostRoutes()...))
}
