package client

import (
	"context"
	"net/http"
	"net/url"
	"time"

	"github.com/hamgr/hamgr/hamgr/core"
)

// DiskCopy is one set of a guest's disks on one host.
type DiskCopy struct {
	Host string `json:"host"`
	// Role is "primary" if the guest runs or ran from the copy, and "replica" if it never did. It is empty if unknown.
	Role string `json:"role,omitempty"`
	// State is one of up-to-date, outdated, inconsistent, unclean, failed and unknown.
	State string `json:"state"`
	// Reason explains the states inconsistent, failed and unknown.
	Reason   string       `json:"reason,omitempty"`
	Position CopyPosition `json:"position,omitzero"`
	// Diverged is set for a copy that is not on the current timeline. It may have writes that no other copy has.
	Diverged bool `json:"diverged,omitempty"`
	// Defined is set if the host's definition of the guest refers to this copy, and all of its files exist.
	Defined bool `json:"defined,omitempty"`
	// Running is set if the guest runs from this copy.
	Running bool      `json:"running,omitempty"`
	Written time.Time `json:"written,omitzero"` // the time of the last write, for display only
	Dir     string    `json:"dir,omitempty"`    // in disk_dir; empty for images that hamgr has not created
	Files   []string  `json:"files,omitempty"`  // the images that the definition refers to
}

// CopyPosition orders the copies on one timeline. A primary copy has no epoch.
type CopyPosition struct {
	Generation uint64 `json:"generation"`
	Epoch      uint64 `json:"epoch,omitempty"`
}

// KeepRequest chooses between the diverged copies of a guest.
type KeepRequest struct {
	Host string `json:"host"` // the guest continues from the copy on this host
}

// KeepCopy makes a guest with diverged disks continue from the copy on host. The switch continues in the background.
func (c *Client) KeepCopy(ctx context.Context, domain, host string) (p core.Protection, err error) {
	err = c.Do(ctx, http.MethodPost, "/v1/protections/"+url.PathEscape(domain)+"/keep", KeepRequest{Host: host}, &p)
	return p, err
}
