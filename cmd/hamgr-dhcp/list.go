package main

import (
	"encoding/json"
	"errors"
	"net"
	"net/netip"
	"slices"
	"time"

	"github.com/hamgr/hamgr/hamgr/vnf"
)

// Row is one line of hamgr-dhcp leases: an address that is not available to other clients.
type Row struct {
	Address netip.Addr `json:"address"`
	State   string     `json:"state"` // "leased", or "in use" by a machine without a lease
	MAC     string     `json:"mac"`
	Host    string     `json:"host"`
	Until   time.Time  `json:"until"`
}

// listResponse is the server's reply to hamgr-dhcp leases.
type listResponse struct {
	Error  string
	Leases []Row
}

// serveLeaseList sends the current leases to each connection on the Unix socket, until the listener fails.
func (s *Server) serveLeaseList(replication *vnf.Function, ln net.Listener) error {
	for {
		c, err := ln.Accept()
		if err != nil {
			return err
		}
		var l listResponse
		err = replication.Do(func(tx vnf.Turn) { l.Leases = s.list(tx) })
		if errors.Is(err, vnf.ErrNotServing) {
			l.Error = s.config.Name + " is not active on this host; hamgr status shows where it runs"
		} else if err != nil {
			l.Error = err.Error()
		}
		_ = c.SetDeadline(time.Now().Add(time.Second))
		_ = json.NewEncoder(c).Encode(l) // The client reports an incomplete list.
		c.Close()
	}
}

// list returns the addresses that are leased or in use, sorted.
func (s *Server) list(tx vnf.Turn) []Row {
	rows := []Row{} // not nil, so that JSON output is [] and not null
	for a, l := range s.addresses.All(tx) {
		row := Row{Address: a, State: "leased", MAC: l.MAC, Host: l.Host, Until: time.Unix(l.Until, 0)}
		if l.Client == "" {
			row.State = "in use"
		}
		if (l.Told || l.Client == "") && row.Until.After(tx.Now()) {
			rows = append(rows, row)
		}
	}
	slices.SortFunc(rows, func(a, b Row) int { return a.Address.Compare(b.Address) })
	return rows
}
