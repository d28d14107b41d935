package apiv1

import (
	"cmp"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/shell"
)

// LeftBehind lists what a protected guest does not take along when it leaves a host for good. A host that could not be
// asked has one entry without a guest, in addition to those that the cluster's state shows.
type LeftBehind struct {
	Host      string   `json:"host"`
	Domain    string   `json:"domain,omitempty"`
	Images    []string `json:"images,omitempty"`    // the guest's own images, by the names that it knows them by
	Snapshots []string `json:"snapshots,omitempty"` // the names of its libvirt snapshots
	Unknown   string   `json:"unknown,omitempty"`   // why the host could not be asked; there may be more then
	// Command gives the guest images of its own on the host where it is at that time.
	Command string `json:"command,omitempty"`
}

// ImagesLeftBehind returns the entry for some of a guest's images, which are given by target.
func ImagesLeftBehind(host, guest string, images map[string]core.Origin) LeftBehind {
	l := LeftBehind{Host: host, Domain: guest}
	for _, target := range slices.Sorted(maps.Keys(images)) {
		l.Images = append(l.Images, images[target].Path)
	}
	if len(l.Images) == 0 {
		return l
	}
	place := "POOL"
	if first := l.Images[0]; filepath.IsAbs(first) && !strings.HasPrefix(first, "/dev/") {
		place = shell.Arg(filepath.Dir(first))
	}
	l.Command = fmt.Sprintf("hamgr disks %s --move %s", shell.Arg(guest), place)
	return l
}

// Warnings describes the entry.
func (l LeftBehind) Warnings() (list []string) {
	if l.Domain == "" {
		return []string{fmt.Sprintf("cannot tell which snapshots and other images stay on %s: %s",
			cmp.Or(l.Host, "its hosts"), l.Unknown)}
	}
	if len(l.Images) > 0 {
		list = append(list, fmt.Sprintf("the images of %s stay on %s (%s), and it runs from raw copies elsewhere; "+
			"to bring its disks along, run %s once it is on its new host", l.Domain, l.Host, strings.Join(l.Images, ", "), l.Command))
	}
	if len(l.Snapshots) > 0 {
		list = append(list, fmt.Sprintf("the libvirt snapshots of %s stay on %s (%s), and cannot be used on another host",
			l.Domain, l.Host, strings.Join(l.Snapshots, ", ")))
	}
	return list
}
