package image

import (
	"cmp"
	"path/filepath"

	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
)

// pathlessSources returns entries for diskRecord.Sources. Later domains take precedence, and a domain may be nil. The
// XML refers to secrets, but does not contain them.
func pathlessSources(domains ...*libvirtxml.Domain) map[string]string {
	sources := map[string]string{}
	for _, d := range domains {
		for _, disk := range guestxml.WritableDisks(d) {
			if id := SourceID(disk.Source); !filepath.IsAbs(id) {
				source := *disk.Source
				source.Index = 0 // It is valid only during one run.
				access := &libvirtxml.DomainDisk{Source: &source, Auth: disk.Auth, Encryption: disk.Encryption}
				sources[id] = guestxml.Text(guestxml.Build("disk", access))
			}
		}
	}
	return sources
}

// sourcesFor returns the Sources of an updated record.
func (c comparison) sourcesFor(updated diskRecord) map[string]string {
	sources := map[string]string{}
	for _, image := range updated.Disks {
		if source := cmp.Or(c.sources[image.Path], c.record.Sources[image.Path]); source != "" {
			sources[image.Path] = source
		}
	}
	return nilIfEmpty(sources)
}
