package virt

import (
	"context"
	"errors"
	"fmt"
	"os/user"
	"strconv"
	"strings"

	"libvirt.org/go/libvirt"
	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/internal/asuser"
)

// ChownToQEMU gives files that hamgr has created to the user that runs the guest's QEMU. libvirt normally does that at
// the start, but not if qemu.conf has dynamic_ownership = 0, or if the guest's definition disables relabelling.
func (h *Host) ChownToQEMU(ctx context.Context, d *libvirtxml.Domain, paths []string) error {
	if len(paths) == 0 {
		return nil
	}
	owner, known, err := h.QEMUUser(ctx, d)
	if err != nil || !known {
		return err
	}
	for _, path := range paths {
		if err := owner.Give(path); err != nil {
			return fmt.Errorf("change the file's owner to QEMU's user: %w", err)
		}
	}
	return nil
}

// QEMUUser returns the user that runs the guest's QEMU. known is false if libvirt runs it as its own user.
func (h *Host) QEMUUser(ctx context.Context, d *libvirtxml.Domain) (u asuser.User, known bool, err error) {
	owner, err := Query(ctx, h, "get QEMU's user", func(c *libvirt.Connect) (string, error) { return qemuOwner(c, d) })
	if err != nil || owner == "" {
		return u, false, err
	}
	if u.UID, u.GID, err = parseOwner(owner); err != nil {
		return asuser.Self, false, fmt.Errorf("libvirt reports that QEMU runs as %q: %w", owner, err)
	}
	return u, true, nil
}

// dacModel is libvirt's security model for Unix users and groups (discretionary access control).
const dacModel = "dac"

// qemuOwner returns the USER:GROUP that runs the guest's QEMU, or "" if libvirt runs it as its own user.
func qemuOwner(c *libvirt.Connect, d *libvirtxml.Domain) (string, error) {
	for _, s := range d.SecLabel {
		if s.Model == dacModel && s.Label != "" {
			return s.Label, nil
		}
	}
	caps, err := Capabilities(c)
	if err != nil {
		return "", err
	}
	for _, model := range caps.Host.SecModel {
		for _, label := range model.Labels {
			if model.Name == dacModel && label.Type == d.Type {
				return label.Value, nil
			}
		}
	}
	return "", nil
}

// Tests replace these functions.
var lookupUser, lookupGroup = user.Lookup, user.LookupGroup

// parseOwner parses USER:GROUP like libvirt's virParseOwnershipIds. Each part is a name, or a number with an optional
// plus sign. That sign prevents a lookup, which would miss the local files and wait for a directory server.
func parseOwner(owner string) (uid, gid int, err error) {
	name, group, ok := strings.Cut(owner, ":")
	if !ok {
		return 0, 0, errors.New("the group is missing")
	}
	if !strings.HasPrefix(name, "+") {
		if u, err := lookupUser(name); err == nil {
			name = u.Uid
		}
	}
	if !strings.HasPrefix(group, "+") {
		if g, err := lookupGroup(group); err == nil {
			group = g.Gid
		}
	}
	uid, userErr := strconv.Atoi(name)
	gid, groupErr := strconv.Atoi(group)
	return uid, gid, errors.Join(userErr, groupErr)
}
