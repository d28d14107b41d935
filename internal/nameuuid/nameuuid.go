// Package nameuuid derives UUIDs from names, which the standard package uuid cannot do. The results are stored in the
// cluster's state and in libvirt, so they must never change.
package nameuuid

import (
	"crypto/sha1"
	"uuid"
)

// OID is the namespace that RFC 9562 defines for object identifiers.
var OID = uuid.MustParse("6ba7b812-9dad-11d1-80b4-00c04fd430c8")

// New returns the version 5 UUID of a name in a namespace, as defined in RFC 9562.
func New(space uuid.UUID, name string) string {
	sum := sha1.Sum(append(space[:], name...))
	id := uuid.UUID(sum[:len(space)])
	id[6] = id[6]&0x0f | 0x50 // the version
	id[8] = id[8]&0x3f | 0x80 // the variant
	return id.String()
}
