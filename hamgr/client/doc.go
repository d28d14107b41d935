// Package client is how other programs use hamgr: the requests and answers of its HTTP API, and a client that sends them. It needs
// neither libvirt nor cgo. The server is package api, whose documentation lists the requests.
//
//	client.go  the client
//	hosts.go   switching to another host when one fails
//	types.go   what people ask for and are told, and who may
//	host.go    what a host says of itself and of its guests
//	alarms.go  what receivers of alarms are told, and what monitors say of hosts
//	errors.go  failures, and what they mean
//	health.go  the rules by which all is well, a host is empty, and a first copy has failed: the server answers by them
//
// A program on another machine has a file from hamgr user create, and talks to any host:
//
//	c := client.NewClient("https://10.0.0.1:7400", func() (*identity.Identity, error) { return identity.LoadUser("alice.pem") })
//	s, err := c.Status(ctx)
//
// To keep working when that host fails, use NewHosts(urls, load).Client() instead. Such a client runs one goroutine
// during each GET request, to notice a host that has died. The package has no other goroutines.
package client
