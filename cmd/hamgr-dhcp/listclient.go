package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"time"
)

// fetchLeaseList asks the server at the Unix socket path for its leases.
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
