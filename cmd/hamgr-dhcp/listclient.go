package main

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"text/tabwriter"
	"time"
)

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
