package main

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"slices"
	"text/tabwriter"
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
		_ = json.NewEncoder(c).Encode(l)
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

func fetchLeaseList(path string) ([]Row, error) {
	c, err := net.DialTimeout("unix", path, time.Second)
	if err != nil {
		return nil, fmt.Errorf("hamgr-dhcp is not running on this host, or you are not root: %w", err)
	}
	defer c.Close()
	_ = c.SetDeadline(time.Now().Add(time.Minute)) // the reply is delayed while the backup host is unreachable
	var l listResponse
	if err := json.NewDecoder(c).Decode(&l); err != nil {
		return nil, fmt.Errorf("no response on %s: %w", path, err)
	}
	if l.Error != "" {
		return nil, errors.New(l.Error)
	}
	return l.Leases, nil
}

func printRows(w io.Writer, rows []Row) {
	t := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprintln(t, "ADDRESS\tCLIENT\tHOST\tSTATE\tUNTIL")
	for _, r := range rows {
		fmt.Fprintf(t, "%s\t%s\t%s\t%s\t%s\n", r.Address, cmp.Or(r.MAC, "-"), cmp.Or(r.Host, "-"), r.State,
			r.Until.Local().Format("2006-01-02 15:04:05 MST"))
	}
	t.Flush()
}
