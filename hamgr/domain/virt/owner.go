package virt

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/user"
	"strconv"
	"strings"

	"libvirt.org/go/libvirt"
	"libvirt.org/go/libvirtxml"
)

// ChownToQEMU gives files that hamgr has made for a guest's QEMU to the user under whom that runs. libvirt does so when it starts the guest, but
// not with dynamic_ownership = 0 in qemu.conf, or where the guest's definition says so.
func (h *Host) ChownToQEMU(ctx context.Context, d *libvirtxml.Domain, paths []string) error {
	if len(paths) == 0 {
		return nil
	}
	label, err := Query(ctx, h, "get QEMU's user", func(c *libvirt.Connect) (string, error) { return runsQEMU(c, d) })
	if err != nil || label == "" {
		return err
	}
	uid, gid, err := idsOf(label)
	if err != nil {
		return fmt.Errorf("libvirt reports that QEMU runs as %q: %w", label, err)
	}
	for _, path := range paths {
		if err := os.Chown(path, uid, gid); err != nil {
			return fmt.Errorf("change the file's owner to QEMU's user: %w", err)
		}
	}
	return nil
}

const ownerModel = "dac"

// runsQEMU is the user and the group under which libvirt runs a guest's QEMU, as USER:GROUP; "": its own.
func runsQEMU(c *libvirt.Connect, d *libvirtxml.Domain) (string, error) {
	for _, s := range d.SecLabel {
		if s.Model == ownerModel && s.Label != "" {
			return s.Label, nil
		}
	}
	caps, err := Capabilities(c)
	if err != nil {
		return "", err
	}
	for _, model := range caps.Host.SecModel {
		for _, label := range model.Labels {
			if model.Name == ownerModel && label.Type == d.Type {
				return label.Value, nil
			}
		}
	}
	return "", nil
}

// idsOf reads what libvirt has of an owner (virParseOwnershipIds): names, or numbers, which may have a plus sign.
func idsOf(label string) (uid, gid int, err error) {
	name, group, ok := strings.Cut(label, ":")
	if !ok {
		return 0, 0, errors.New("it has no group")
	}
	if u, e := user.Lookup(name); e == nil {
		name = u.Uid
	}
	if g, e := user.LookupGroup(group); e == nil {
		group = g.Gid
	}
	if uid, err = strconv.Atoi(name); err == nil {
		gid, err = strconv.Atoi(group)
	}
	return uid, gid, err
}
