package backup

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/definition"
	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/storage/wire"
)

// Follow applies a change of the guest's definition to its standby. It returns the parts of the change that could not
// be applied. Calls for one guest run one at a time.
func (b *Backups) Follow(ctx context.Context, name string, c apiv1.GuestChange) (lacks []string, err error) {
	s, err := b.replicaIn(name, c.Generation)
	if err != nil {
		return nil, err
	}
	s.following.Lock()
	defer s.following.Unlock()
	if extra, err := s.unreplicatedDisks(c.XML); err != nil || len(extra) > 0 {
		return extra, err
	}
	if p, ok := s.guest.(*memoryReplica); ok {
		lacks, err = p.domain.Follow(ctx, s.hello.DomainXML, s.now().DomainXML, c.XML)
	}
	if err != nil {
		return lacks, err
	}
	s.xml.Store(&c)
	if len(s.hello.Disks) > 0 {
		err = s.writeHello()
	}
	return lacks, err
}

// now returns the session's HELLO with the guest's current definition.
func (s *standby) now() wire.Hello {
	h := s.hello
	if c := s.xml.Load(); c != nil {
		h.DomainXML, h.NextXML = c.XML, c.NextXML
	}
	return h
}

// unreplicatedDisks returns the disks in a definition that have no replica, because they were attached later.
func (s *standby) unreplicatedDisks(text string) (list []string, err error) {
	d, err := guestxml.Parse(text)
	if err != nil {
		return nil, err
	}
	if d.UUID != s.hello.UUID || d.Name != s.hello.Domain {
		return nil, errors.New("the definition belongs to a different guest")
	}
	for _, disk := range guestxml.WritableDisks(d) {
		if !slices.ContainsFunc(s.hello.Disks, func(w wire.Disk) bool { return w.Target == disk.Target.Dev }) {
			list = append(list, "disk "+disk.Target.Dev)
		}
	}
	return list, nil
}

// installNext gives a guest that has taken over here the changes that were waiting for its next start.
func (s *standby) installNext() {
	ctx, cancel := s.untilDone(restoreTimeout)
	defer cancel()
	n := s.set.node
	err := definition.InstallNext(ctx, n.Libvirt, s.now())
	if err == nil || errors.Is(err, virt.ErrNoDomain) {
		return
	}
	cause := fmt.Sprintf("the changes for its next start could not be applied on %s (%v); repeat them there", n.Name, err)
	s.log.Warn(cause)
	s.set.work.Go(func() {
		ctx, cancel := context.WithTimeout(s.ctx, reportTimeout)
		defer cancel()
		s.tellCurrent(ctx, func(p core.Protection) (core.Command, bool) {
			return core.Command{Kind: core.Trouble, Cause: cause}, p.Primary == n.Name
		})
	})
}
