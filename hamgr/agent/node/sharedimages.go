package node

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/internal/wait"
)

// This file has what hosts do together about a guest's own images on a share.

const (
	// usersTimeout limits the question whether another host uses an image.
	usersTimeout = 3 * time.Second
	// usersRetry is how long a host that has not answered that question is not asked again, for any image.
	usersRetry = 10 * time.Second
)

// unanswered is an entry of Node.silentHosts.
type unanswered struct {
	at  time.Time
	err error
}

// usedOn asks one host whether anything but the outdated definition of a guest uses an image.
func (n *Node) usedOn(ctx context.Context, host core.Node, uuid string, o image.Own) (bool, error) {
	if last, found := n.silentHosts.Load(host.Name); found && time.Since(last.(unanswered).at) < usersRetry {
		return false, last.(unanswered).err
	}
	limited, cancel := context.WithTimeout(ctx, usersTimeout)
	defer cancel()
	used, err := n.Host(host).ImageInUse(limited, uuid, slices.Compact([]string{o.Path, o.Name}), o.ID.File.Inode)
	if err != nil {
		err = fmt.Errorf("%s cannot say whether it uses the image: %w", host.Name, err)
		if ctx.Err() == nil {
			n.silentHosts.Store(host.Name, unanswered{time.Now(), err})
		}
	}
	return used, err
}

// usedElsewhere reports whether a guest on another host uses a shared image, for example as its template.
//
// A host that cannot answer may have such a guest, so the image of a guest that is off keeps its name. That of a running
// guest does not: it is outdated, and without hamgr the guest's writes would have ruined every image above it.
func (n *Node) usedElsewhere(ctx context.Context, name, uuid string, o image.Own) (bool, error) {
	s := n.Cluster.State()
	others := slices.DeleteFunc(slices.Collect(maps.Keys(s.Nodes)), func(host string) bool {
		return host == n.Name || s.Nodes[host].Witness
	})
	answers, failed := wait.All(others, func(host string) (bool, error) { return n.usedOn(ctx, s.Nodes[host], uuid, o) })
	if slices.Contains(slices.Collect(maps.Values(answers)), true) {
		return true, nil
	}
	p, protected := s.Protections[name]
	if p.Phase == core.Off || !protected && s.Ended[name].Off {
		return false, errors.Join(slices.Collect(maps.Values(failed))...)
	}
	return false, ctx.Err()
}

// SetAsideForOthers renames the shared images that a guest of this host has left on hosts that are down or removed.
func (n *Node) SetAsideForOthers(ctx context.Context, p core.Protection) (err error) {
	here, _ := p.ImageHost(n.Name)
	for _, host := range p.ImageHosts {
		for _, shared := range host.Shared {
			if slices.Contains(here.Shared, shared) { // SetAside looks after it.
				continue
			}
			if failure := n.setAsideFor(ctx, p, host.Name, shared); failure != nil {
				err = errors.Join(err, fmt.Errorf("set aside %s for %s: %w", shared.Path, host.Name, failure))
			}
		}
	}
	return err
}

func (n *Node) setAsideFor(ctx context.Context, p core.Protection, host string, shared core.SharedImage) error {
	// Without a lease, this host may be the one that is cut off, and the guest may be back on its image.
	holds := func() bool {
		s := n.Cluster.State()
		now := s.Protections[p.Domain]
		involved := slices.Contains([]string{now.Primary, now.Backup, now.Seed.Host, now.Transfer.Host}, host)
		follows := s.Level() >= core.OwnImagesLevel // A downgraded host would take the renamed image for a deleted one.
		return now.Generation == p.Generation && now.Primary == n.Name && !involved && follows && hasSettled(now, host) && n.Leased(s)
	}
	if !holds() {
		return nil
	}
	o, inPlace := image.OfOtherHost(ctx, n.Libvirt, shared)
	if !inPlace {
		return nil
	}
	if path, err := n.diskOf(ctx, p.Domain, p.UUID, o.Target); err != nil || !n.Libvirt.Images.Owns(path) {
		return err
	}
	if owner, member := n.Cluster.State().Nodes[host]; member {
		if _, err := n.usedOn(ctx, owner, p.UUID, o); err == nil {
			return nil
		}
	}

	if used, err := image.InUse(ctx, n.Libvirt, []string{o.Path}, ""); used || err != nil {
		return err
	}
	if used, err := n.usedElsewhere(ctx, p.Domain, p.UUID, o); used || err != nil {
		return nil //nolint:nilerr // The guest is off, so the image can wait for its host.
	}
	aside, err := o.RenameForOtherHost(ctx, holds)
	if aside != "" && err == nil {
		n.Log.Info("set aside a shared image whose host is down", "domain", p.Domain, "host", host, "image", o.Path, "now", aside)
	}
	return err
}

// diskOf returns the image that a guest of this host has for a target, or "" if it has none.
func (n *Node) diskOf(ctx context.Context, name, uuid, target string) (string, error) {
	info, err := n.Libvirt.Inspect(ctx, name)
	if err != nil || info.UUID != uuid {
		return "", err
	}
	for _, disk := range guestxml.WritableDisks(info.Domain) {
		if disk.Target.Dev == target {
			return image.PathOf(disk), nil
		}
	}
	return "", nil
}

// followRenames finds the images that SetAsideForOthers has renamed on another host. They get their names back if this
// host would not have set them aside. Without a lease, it cannot know that.
func (n *Node) followRenames(ctx context.Context, name, uuid string) error {
	return image.FollowRenames(ctx, n.Libvirt, uuid, func(inUse bool) bool {
		host := n.SettledOn(name, uuid)
		return (inUse || host == "" || host == n.Name) && n.Leased(n.Cluster.State())
	})
}
