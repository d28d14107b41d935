package main

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/hamgr/hamgr/internal/catalogue"
	"github.com/hamgr/hamgr/test/lab"
	"github.com/hamgr/hamgr/test/testbed"
)

// noteFailedDisks remembers the hosts whose disks have dropped writes that a program had flushed.
func (w *world) noteFailedDisks(faults []done) {
	for _, d := range faults {
		if d.damagesStorage() && d.fault.Storage != catalogue.StoragePowerCut {
			w.failedDisks = append(w.failedDisks, d.Host)
		}
	}
}

// checkImages has qemu-img check a guest's own images and overlays on all hosts. A failed disk may have damaged an image
// without hamgr, so the images of such a host count only while the guest runs from one of them.
func (w *world) checkImages(ctx context.Context, g *guest) (images int, err error) {
	if w.labKind == lab.UML || w.labKind == lab.KVM { // This machine cannot see their files.
		return 0, nil
	}
	for _, host := range w.hosts() {
		if w.Host(host).State() != lab.StateRunning {
			continue
		}
		inUse, _ := w.run(ctx, host, "virsh domstate "+g.Name+" | grep -q running && virsh dumpxml "+g.Name)
		include := func(path string) bool {
			path = strings.TrimPrefix(path, w.PathOn(host, ""))
			isOurs := strings.Contains(path, "/"+g.Name+".") || strings.Contains(path, "/"+g.Name+"-")
			return isOurs && (!slices.Contains(w.failedDisks, host) || strings.Contains(inUse, "'"+path+"'"))
		}
		n, failure := w.CheckImages(ctx, host, include, imageDir, w.site.Disks, testbed.PoolDir(poolName))
		images, err = images+n, errors.Join(err, failure)
	}
	return images, err
}

// judgeImages checks the images of every guest that has recovered. unwell holds the reason why each guest has not, or nil.
func (w *world) judgeImages(ctx context.Context, v *verdict, unwell []error) {
	w.noteFailedDisks(v.Faults)
	for i, g := range w.guests {
		if g.records == nil || unwell[i] != nil {
			continue
		}
		var err error
		if v.Guests[i].Images, err = w.checkImages(ctx, g); err != nil {
			v.Guests[i].broken("%v", err)
		}
	}
}
