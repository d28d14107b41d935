package virt

import (
	"errors"
	"maps"
	"sync"
	"sync/atomic"

	"libvirt.org/go/libvirt"
)

// xmlCache has the XML that libvirt last returned for each domain.
var xmlCache = struct {
	sync.Mutex
	last map[xmlKey]cachedXML
}{last: map[xmlKey]cachedXML{}}

// xmlFallbacks counts the answers from xmlCache, which a Memo must not keep.
var xmlFallbacks atomic.Uint64

type xmlKey struct {
	name  string
	flags libvirt.DomainXMLFlags
}

type cachedXML struct {
	domainID uint // libvirt assigns a new ID at each start
	text     string
}

// domainXMLOrCached is DomainXML, but for a hung QEMU it returns the last known XML of the same run. That XML may be
// outdated: the guest may have another disk, or may no longer be a standby. Never stop or delete anything based on it.
func domainXMLOrCached(d *libvirt.Domain, flags libvirt.DomainXMLFlags) (string, error) {
	name, err := d.GetName()
	if err != nil {
		return "", err
	}
	id, _ := d.GetID() // An inactive domain has no ID.
	key := xmlKey{name, flags}
	text, err := DomainXML(d, flags)

	xmlCache.Lock()
	defer xmlCache.Unlock()
	if last, ok := xmlCache.last[key]; ok && errors.Is(err, ErrUnresponsive) && last.domainID == id {
		xmlFallbacks.Add(1)
		return last.text, nil
	}
	if err != nil {
		return "", err
	}
	xmlCache.last[key] = cachedXML{id, text}
	return text, nil
}

// InvalidateCachedXML discards the XML that Inspect would use if the domain's QEMU hangs. Call it after changing the
// domain's Mark.
func InvalidateCachedXML(name string) {
	xmlCache.Lock()
	defer xmlCache.Unlock()
	maps.DeleteFunc(xmlCache.last, func(key xmlKey, _ cachedXML) bool { return key.name == name })
}
