package main

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"slices"
	"text/tabwriter"
	"time"

	"github.com/hamgr/hamgr/hamgr/vnf"
)

// Row is an address that nobody else can get.
type Row struct {
	Address netip.Addr `json:"address"`
	State   string     `json:"state"` // leased, or in use by somebody who has no lease
	MAC     string     `json:"mac"`   // of the client; of one that has declined the address
	Host    string     `json:"host"`
	Until   time.Time  `json:"until"`
}

// list is what hamgr-dhcp leases gets.
type list struct {
	Error  string
	Leases []Row
}

// tell answers those who ask at the unix socket for the leases.
func (s *Server) tell(f *vnf.Function, ln net.Listener) error {
	for {
		c, err := ln.Accept()
		if err != nil {
			return err
		}
		var l list
		if err := f.Do(func(t vnf.Turn) { l.Leases = s.list(t) }); errors.Is(err, vnf.ErrNotServing) {
			l.Error = s.config.Name + " is not active on this host; hamgr status shows where it runs"
		} else if err != nil {
			l.Error = err.Error()
		}
		_ = c.SetDeadline(time.Now().Add(time.Second))
		_ = json.NewEncoder(c).Encode(l)
		c.Close()
	}
}

func (s *Server) list(t vnf.Turn) []Row {
	rows := []Row{} // in JSON, none is a list, too
	for a, l := range s.addresses.All(t) {
		row := Row{Address: a, State: "leased", MAC: l.MAC, Host: l.Host, Until: time.Unix(l.Until, 0)}
		if l.Client == "" {
			row.State = "in use"
		}
		if (l.Told || l.Client == "") && row.Until.After(t.Now()) {
			rows = append(rows, row)
		}
	}
	slices.SortFunc(rows, func(a, b Row) int { return a.Address.Compare(b.Address) })
	return rows
}

func listenForLists(path string) (net.Listener, error) {
	if old, err := os.Lstat(path); err == nil { // of a process that was killed
		if old.Mode()&os.ModeSocket == 0 {
			return nil, fmt.Errorf("socket: %s exists and is not a socket", path)
		}
		if err := os.Remove(path); err != nil {
			return nil, fmt.Errorf("socket: %w", err)
		}
	}
	ln, err := net.Listen("unix", path)
	if err == nil {
		err = os.Chmod(path, 0o600)
	}
	if err != nil {
		return nil, fmt.Errorf("socket: %w", err)
	}
	return ln, nil
}

func askForList(path string) ([]Row, error) {
	c, err := net.DialTimeout("unix", path, time.Second)
	if err != nil {
		return nil, fmt.Errorf("hamgr-dhcp is not running on this host, or you are not root: %w", err)
	}
	defer c.Close()
	_ = c.SetDeadline(time.Now().Add(time.Minute)) // while a backup is missing, the answer waits
	var l list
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
		fmt.Fprintf(t, "%s\t%s\t%s\t%s\t%s\n", r.Address, cmp.Or(r.MAC, "-"), cmp.Or(r.Host, "-"), r.State, r.Until.Local().Format("2006-01-02 15:04:05 MST"))
	}
	t.Flush()
}
