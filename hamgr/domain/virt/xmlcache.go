package virt

import (
	"errors"
	"maps"
	"sync"

	"libvirt.org/go/libvirt"
)

// xmlCache has the XML that libvirt last returned for each domain.
var xmlCache = struct {
	sync.Mutex
	last map[xmlKey]cachedXML
}{last: map[xmlKey]cachedXML{}}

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
	text, err := DomainXML(d, flags)
	return storeOrRecallXML(xmlKey{name, flags}, id, text, err)
}

// storeOrRecallXML takes a result of DomainXML, and returns that of domainXMLOrCached.
func storeOrRecallXML(key xmlKey, id uint, text string, err error) (string, error) {
	xmlCache.Lock()
	defer xmlCache.Unlock()
	if last, ok := xmlCache.last[key]; ok && errors.Is(err, ErrUnresponsive) && last.domainID == id {
		outdateMemos(key.name) // This answer must not be kept.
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
