// Package talk defines the protocol between a network function and the hamgr daemon on its host. The function sends an
// HTTP request for Path to hamgr's socket, and upgrades the connection to the protocol Upgrade. Both then send a stream
// of JSON values. Each value is a complete snapshot, so only the latest one matters.
//
// The package has no goroutines.
package talk

import (
	"net/netip"
	"net/url"
	"time"
)

// Upgrade is the protocol name in the HTTP Upgrade header.
const Upgrade = "hamgr-function/1"

// Path returns the URL path for the function with the given name.
func Path(name string) string { return "/v1/agent/functions/" + url.PathEscape(name) }

// Function is the message from a function to hamgr: its configuration, and its progress with the latest order.
type Function struct {
	Address     netip.Prefix `json:"address,omitzero"`  // the service address
	Device      string       `json:"device,omitempty"`  // the interface for Address; empty: the one in its network
	Port        uint16       `json:"port"`              // where it accepts the master's connection
	Certificate string       `json:"certificate"`       // the fingerprint of its certificate
	Version     string       `json:"version,omitempty"` // the program's version

	Generation uint64 `json:"generation"`       // the generation of the latest order
	Peer       string `json:"peer,omitempty"`   // Host.Peer of that order; other peers are rejected
	Serves     bool   `json:"serves,omitempty"` // it is the master and is serving
	Waits      bool   `json:"waits,omitempty"`  // its output is held for a backup that has disconnected
	Whole      bool   `json:"whole,omitempty"`  // it has a complete copy, or has been the master
	Event      string `json:"event,omitempty"`  // the latest vnf.Event in this generation
	Error      string `json:"error,omitempty"`  // the cause of that event, or why the order was rejected

	Stats Stats `json:"stats"`
}

// Stats is a subset of vnf.Stats. Turns, Dropped and Logged are counters, and the others are current values.
type Stats struct {
	Turns   uint64        `json:"turns"`
	Dropped uint64        `json:"dropped"`
	Logged  uint64        `json:"logged_bytes"`
	Held    int           `json:"held"`
	Delay   time.Duration `json:"delay_ns"`
	Entries int           `json:"entries"`
	Bytes   int           `json:"bytes"` // estimated memory of the entries
}

// Host is the message from hamgr to a function. It corresponds to a vnf.Order.
type Host struct {
	Generation uint64 `json:"generation"` // zero if the function is not protected
	Master     bool   `json:"master,omitempty"`
	Empty      bool   `json:"empty,omitempty"`  // start without entries
	Heir       bool   `json:"heir,omitempty"`   // serve only with all entries of the previous master
	Backup     string `json:"backup,omitempty"` // the address of the master's backup
	Peer       string `json:"peer,omitempty"`   // the fingerprint of the other instance's certificate
}
