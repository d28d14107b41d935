package guestxml

import (
	"regexp"
	"strings"

	"libvirt.org/go/libvirtxml"
)

var osIDPattern = regexp.MustCompile(`<(?:\w+:)?os\s[^>]*\bid=["']([^"']+)`)

// osID returns libosinfo's identifier of the guest's operating system, or "" if the metadata has none.
func osID(d *libvirtxml.Domain) string {
	if match := osIDPattern.FindStringSubmatch(valueOrZero(d.Metadata).XML); match != nil {
		return match[1]
	}
	return ""
}

// IsWindows reports whether the metadata names Windows, or the guest has Hyper-V features, which only Windows uses.
func IsWindows(d *libvirtxml.Domain) bool {
	return strings.Contains(osID(d), "microsoft.com") || d.Features != nil && d.Features.HyperV != nil
}

var otherSystems = regexp.MustCompile(`bsd|solaris|macosx|netware|freedos|haiku`) //nolint:misspell // It is a name.

// mayBeLinux is true unless the definition shows that the guest runs another system.
func mayBeLinux(d *libvirtxml.Domain) bool {
	return !IsWindows(d) && !otherSystems.MatchString(osID(d))
}
