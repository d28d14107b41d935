package virt

import (
	"errors"
	"sync"
	"time"

	"libvirt.org/go/libvirt"
	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
)

// Flags for DomainXML. Both include secrets, such as display passwords.
const (
	// PersistentXML selects the definition that the domain's next start will use.
	PersistentXML = libvirt.DOMAIN_XML_INACTIVE | libvirt.DOMAIN_XML_SECURE
	// MigratableXML selects the running domain, without the details that apply only to this host.
	MigratableXML = libvirt.DOMAIN_XML_MIGRATABLE | libvirt.DOMAIN_XML_SECURE
)

// unresponsiveAfter is how long a monitor command may be pending before the QEMU is considered hung.
const unresponsiveAfter = 2 * time.Second

// ErrUnresponsive means that libvirt has been waiting for the domain's QEMU for more than unresponsiveAfter.
var ErrUnresponsive = errors.New("its QEMU is not responding")

// xmlRequests has an entry for each domain whose XML is being requested, to allow only one request at a time. If the
// QEMU hangs, a request occupies a worker of libvirtd for 30 s. libvirtd starts with five workers, and does not always
// add more when several calls arrive together.
var xmlRequests sync.Map

// DomainXML returns a domain's XML. libvirt does not produce it while a monitor command is pending, and would wait 30 s
// for a hung QEMU, so DomainXML first waits briefly until the monitor is free. Errors: ErrUnresponsive.
func DomainXML(d *libvirt.Domain, flags libvirt.DomainXMLFlags) (string, error) {
	name, err := d.GetName()
	if err != nil {
		return "", withoutCodes(err)
	}

	for ; ; time.Sleep(time.Millisecond) {
		control, err := d.GetControlInfo(0)
		if err == nil && control.State == libvirt.DOMAIN_CONTROL_OCCUPIED { // GetXMLDesc reports any error.
			if time.Duration(control.StateTime)*time.Millisecond > unresponsiveAfter {
				return "", ErrUnresponsive
			}
			continue
		}
		_, inProgress := xmlRequests.LoadOrStore(name, true)
		if !inProgress {
			break
		}
	}
	defer xmlRequests.Delete(name)
	text, err := d.GetXMLDesc(flags)
	return text, withoutCodes(err)
}

// ParseDomain returns the parsed result of DomainXML.
func ParseDomain(d *libvirt.Domain, flags libvirt.DomainXMLFlags) (*libvirtxml.Domain, error) {
	text, err := DomainXML(d, flags)
	if err != nil {
		return nil, err
	}
	return guestxml.Parse(text)
}

// LiveAndPersistent returns the parsed XML of the running domain, which is nil if the domain is inactive, and the
// definition that its next start would use.
func LiveAndPersistent(d *libvirt.Domain) (live, persistent *libvirtxml.Domain, err error) {
	active, err := d.IsActive()
	if err != nil {
		return nil, nil, err
	}
	persistent, err = ParseDomain(d, libvirt.DOMAIN_XML_INACTIVE)
	if err != nil || !active {
		return nil, persistent, err
	}
	live, err = ParseDomain(d, 0)
	return live, persistent, err
}
