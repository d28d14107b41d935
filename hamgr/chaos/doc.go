// Package chaos implements "hamgr chaos". It injects faults into the hosts of protected guests, one at a time, and
// counts the requests and connections that the guests' clients lose.
//
//	workload.go     simulates clients of a guest's service, from the host that runs the command
//	connections.go  the connections of those clients
//	view.go         a snapshot of the cluster
//	safety.go       the rules for which faults are safe
//	options.go      the options
//	deck.go         the order of the faults
//	plan.go         what a dry run shows
//	campaign.go     starts each step once the cluster has recovered from the previous one
//	step.go         injects one fault, and waits for the recovery
//	claim.go        claims the hosts for the duration of a campaign
//	report.go       the results
//	reporttext.go   plans and results as text
//	page.go         the results as an HTML page
//
// Each host injects and reverts its faults itself (package catalogue), so a fault ends even if the command is gone.
package chaos
