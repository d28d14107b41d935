package virt

import (
	"errors"
	"sync"
	"time"

	"libvirt.org/go/libvirt"
	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
)

// LiveAndPersistent are what a domain is now and what its definition says; nil: it does not run, or has none.
func LiveAndPersistent(d *libvirt.Domain) (now, defined *libvirtxml.Domain, err error) {
	active, err := d.IsActive()
	if err == nil {
		defined, err = ParseDomain(d, libvirt.DOMAIN_XML_INACTIVE)
	}
	if err == nil && active {
		now, err = ParseDomain(d, 0)
	}
	return now, defined, err
}

// occupiedMost is how long a QEMU may take for an answer before it counts as one that hangs.
const occupiedMost = 2 * time.Second

// described has what libvirt said last of the domains that run: a description for each question.
var described sync.Map

type question struct {
	name  string
	flags libvirt.DomainXMLFlags
}

type description struct {
	id   uint // of this run
	text string
}

// describing has an entry for each domain whose description libvirt is asked for. That takes one of libvirtd's workers, for half a minute if
// the domain's QEMU hangs. libvirtd begins with five, and does not always start more when several calls come at once.
var describing sync.Map

// errOccupied: libvirt has waited for an answer of the domain's QEMU for long.
var ErrUnresponsive = errors.New("its QEMU is not responding")

// DomainXML is a domain's XML as it is now. libvirt does not write it while it waits for an answer of the domain's QEMU, and would wait for
// half a minute for one that hangs. Errors: errOccupied.
func DomainXML(d *libvirt.Domain, flags libvirt.DomainXMLFlags) (string, error) {
	name, err := d.GetName()
	if err != nil {
		return "", err
	}
	for {
		c, err := d.GetControlInfo(0)
		occupied := err == nil && c.State == libvirt.DOMAIN_CONTROL_OCCUPIED // libvirt says what is wrong with a domain that is gone
		if occupied && time.Duration(c.StateTime)*time.Millisecond > occupiedMost {
			return "", ErrUnresponsive
		}
		if !occupied {
			if _, another := describing.LoadOrStore(name, true); !another {
				defer describing.Delete(name)
				break
			}
		}
		time.Sleep(time.Millisecond)
	}
	return d.GetXMLDesc(flags)
}

// ParseDomain is describe, read.
func ParseDomain(d *libvirt.Domain, flags libvirt.DomainXMLFlags) (*libvirtxml.Domain, error) {
	text, err := DomainXML(d, flags)
	if err != nil {
		return nil, err
	}
	return guestxml.Parse(text)
}

// describeHung is describe, but of a domain whose QEMU hangs it is what libvirt said before. Nothing may be ended or removed because of it:
// the guest may have another disk since, or may be no standby any more.
func describeHung(d *libvirt.Domain, flags libvirt.DomainXMLFlags) (string, error) {
	name, err := d.GetName()
	if err != nil {
		return "", err
	}
	id, _ := d.GetID() // there is none if it does not run
	text, err := DomainXML(d, flags)
	asked := question{name, flags}
	if last, known := described.Load(asked); known && errors.Is(err, ErrUnresponsive) && last.(description).id == id {
		return last.(description).text, nil
	}
	if err == nil {
		described.Store(asked, description{id, text})
	}
	return text, err
}

// InvalidateCachedXML is for when hamgr changes what a domain is.
func InvalidateCachedXML(name string) {
	described.Range(func(asked, _ any) bool {
		if asked.(question).name == name {
			described.Delete(asked)
		}
		return true
	})
}
