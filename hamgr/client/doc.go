// Package client is the Go client for hamgr's HTTP API. It needs neither libvirt nor cgo. Package apiv1 defines the
// requests, responses and errors, and docs/reference/openapi.yaml lists the routes.
//
// A program on another machine authenticates with a certificate from "hamgr user create", and can use any host:
//
//	load := func() (*identity.Identity, error) { return identity.LoadUser("alice.pem") }
//	c := client.NewClient("https://10.0.0.1:7400", load)
//	status, err := c.Status(ctx)
//
// To keep working when that host fails, use NewHosts(urls, load).Client() instead. Such a client runs one goroutine
// during each GET request, to notice a host that has died. The package has no other goroutines.
package client
