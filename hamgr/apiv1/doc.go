// Package apiv1 defines the requests, responses and errors of hamgr's HTTP API, and the rules that evaluate them,
// such as whether a cluster is healthy.
//
// The package does no I/O, starts no goroutines and does not import net/http, so any package can use its types.
// Package client sends the requests, and package api serves them. JSON field names are part of the API and never
// change.
package apiv1
