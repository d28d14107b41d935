// Package core is what the cluster agrees on, as pure functions.
//
// Apply is the one transition function of the state: Raft calls it with each committed
// command, in the same order on every node. Decide is what the leader makes of the
// state and of who is alive; its answers are commands, which go through Raft like
// everybody else's. There is no clock, network or goroutine here: time comes in with
// the command or with the View.
//
// Who may run and who may emit is decided here and nowhere else (invariant I3 of
// ARCHITECTURE.md): each command on a protection carries the generation that it was
// decided on and changes nothing when that is no longer the current one. Of two
// commands that race, one finds its generation gone.
//
// Start with types.go, and then read apply.go and decide.go.
//
//	commands          logentry.go, kinds.go, commands.go, proposal.go, advance.go, repeats.go, batch.go
//	legal states      invariants.go
//	large clusters    agenda.go, bounds.go
//	upgrades          level.go, understood.go
//	failovers         view.go, recovery.go, provisional.go, return.go, unflushed.go, unbuffered.go, trigger.go
//	placement         placement.go, ranking.go, capacity*.go, affinity*.go, refusals.go, room.go, risks.go
//	planned work      move.go, drain*.go, balance.go, plan*.go, turns.go, seed*.go, consent.go, hold*.go, failback*.go
//	stops and starts  off*.go, power.go, start*.go, transfer*.go
//	copies of disks   diskcopies.go, resyncsource.go, stale*.go, timeline*.go, inherited.go, ownimages.go
//	partial failures  part*.go, fitness*.go, probation.go, rescue.go
//	explanations      explain.go, waiting.go, forecast*.go, limit*.go
//	daemon restarts   daemonrestart.go
//	membership        members.go, voters.go, certificates.go, removedhosts.go
//	saved states      restore*.go
//	scale groups      scale*.go
//
// # Adding a command or a field
//
// During a rolling upgrade, nodes of two levels apply the same Raft log. The one at the lower level skips whatever it
// does not understand, and its state would diverge. The leader therefore proposes only what all nodes understand.
//
// No daemon below [MinLevel] takes part, so nothing that is decided or proposed checks for a level up to that one.
// Stored data is different. A log or snapshot can come from any release, and a [Node] keeps its level until it registers
// again. Apply therefore still checks for lower levels, to replay such a log to the state that it produced then.
//
//  1. Give the addition a level. All additions between two releases share one level, which is one higher than the
//     previous release's. A new command is a row in commands.go, with its level and its apply function. New fields and
//     modes are listed in [Since]. A test fails if a level is missing.
//  2. Never change what Apply does with an existing command, including any text that it stores. To change behaviour,
//     add a field that requests it. To change wording, do so where the text is displayed ([State.Because], and
//     storedReasons in explain.go).
//  3. Until all nodes are upgraded, a user request that needs the new level is rejected with a list of those below it.
//     Automatic actions must never be rejected for this reason. This covers the commands from Decide and the agents,
//     and the data that "hamgr protect" records for every guest. Omit the addition until [State.Level] allows it.
//  4. Add the constraints on a new field to invariants.go. The property tests draw a new command automatically, and
//     fail if it is never accepted, or if its repetition changes the state.
//
// Untrusted text is sanitized when a command is proposed ([Command.Sanitised]), never in Apply.
package core
