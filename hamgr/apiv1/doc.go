// Package apiv1 defines the requests, responses and errors of hamgr's HTTP API, and the rules that evaluate them,
// such as whether a cluster is healthy.
//
// The package does no I/O, starts no goroutines and does not import net/http, so any package can use its types.
// Package client sends the requests, and package api serves them. JSON field names are part of the API and never
// change.
//
// Start with status.go. Most other files have the types of one command, and are named after it.
//
//	protecting    protect.go, options.go, check.go, domaininfo.go, needs.go
//	health        health.go, problem*.go, nextstep.go, alarms.go, stale.go
//	conditions    verdict*.go, outage.go, actions.go, refusals.go
//	progress      longpoll.go, firstcopy.go, drainprogress.go, seed.go
//	moves         move.go, failover*.go, drain.go, plan.go
//	disks         disk*.go, grow.go, guestsnapshots.go, snapshot*.go, backups.go, verify.go
//	measurements  stats.go, history.go, load.go
//	errors        errors.go, suggest.go
package apiv1
