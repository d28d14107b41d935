package virt

import (
	"strings"

	"github.com/beevik/etree"

	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
)

// replicaLabel starts the title of a standby. virsh list --title and virt-manager show it.
const replicaLabel = "[hamgr replica, do not use]"

// ReplicaTitle returns the title of the standby of a guest with the given title, which may be empty.
func ReplicaTitle(title string) string {
	return strings.TrimSuffix(replicaLabel+" "+GuestTitle(title), " ")
}

// GuestTitle undoes ReplicaTitle.
func GuestTitle(title string) string {
	if rest, labelled := strings.CutPrefix(title, replicaLabel); labelled {
		return strings.TrimPrefix(rest, " ")
	}
	return title
}

// Retitle applies ReplicaTitle or GuestTitle to a definition.
func Retitle(t guestxml.Tree, change func(string) string) {
	e := etree.NewElement("title")
	if e.SetText(change(t.SelectElement("title").NotNil().Text())); e.Text() == "" {
		e = nil
	}
	guestxml.Put(t.Element, "title", e)
}
