package virt

import (
	"bytes"
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"

	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
)

// UserXML undoes standbyXML: the user's own words, without a mark. XML that was never a
// standby's is returned as it is.
func UserXML(xml string) (string, error) {
	t, err := guestxml.ReadTree(xml)
	if err != nil {
		return "", err
	}
	m := MarkOf(t)
	if m == nil {
		return xml, nil
	}
	restoreOriginal(t, m)
	t.DoNotAwaitState()
	return t.String(), nil
}

// ParseUserXML is plainXML, read.
func ParseUserXML(xml string) (*libvirtxml.Domain, error) {
	text, err := UserXML(xml)
	if err != nil {
		return nil, err
	}
	return guestxml.Parse(text)
}

// PortableXML is the XML of a running guest for another host, which says what the guest has here where that host would take the user's words otherwise.
func PortableXML(text, live string) (string, error) {
	t, err := guestxml.ReadTree(text)
	if err != nil {
		return "", err
	}
	shown, err := guestxml.ReadTree(live)
	if err != nil {
		return "", err
	}
	useLiveCPU(t, shown)
	_, offset := time.Now().Zone()
	if err := useZone(t, localTime, offset); err != nil {
		return "", err
	}
	return t.String(), nil
}

// useLiveCPU puts the CPU that a running guest has into its XML for another host. libvirt writes the user's own words
// there: host-model would be another CPU on that host, and a named model may have more than QEMU gave the guest here.
// These words go into the mark.
func useLiveCPU(t, live guestxml.Tree) {
	users, cpu := t.SelectElement("cpu"), live.SelectElement("cpu")
	if users == nil || cpu == nil || guestxml.Text(cpu) == guestxml.Text(users) {
		return
	}
	m := MarkOf(t)
	if m == nil {
		m = &Mark{State: MarkActive, Original: OriginalOf(t)}
	} else if m.Original.SelectElement("cpu") == nil {
		m.Original.AddChild(users.Copy())
	}
	t.SetOwn(MarkNamespace, m.Element())
	guestxml.Put(t.Element, "cpu", cpu.Copy())
}

// A clock in local time, as Windows has it, is in the time zone of the host. Another host may have another zone: it would start the guest some hours
// off. So what other hosts get names the zone of this one.

// localTime is the file by which a host has its time zone.
const localTime = "/etc/localtime"

// useZone has a guest's clock in the zone that the file names, wherever the guest is started. offset is that of this host now, in seconds.
func useZone(t guestxml.Tree, file string, offset int) error {
	clock := t.SelectElement("clock").NotNil()
	switch is := func(name string) string { return clock.SelectAttrValue(name, "") }; {
	case is("offset") == "localtime":
		zone, err := zoneOf(file)
		if err != nil {
			return fmt.Errorf("read this host's time zone: %w", err)
		}
		clock.CreateAttr("offset", "timezone")
		clock.CreateAttr("timezone", zone)
	case is("offset") == "variable" && is("basis") == "localtime": // its user has set it, relative to local time
		set, err := strconv.Atoi(is("adjustment"))
		if err != nil {
			return fmt.Errorf("the guest's clock: %w", err)
		}
		clock.CreateAttr("adjustment", strconv.Itoa(set+offset))
		clock.CreateAttr("basis", "utc")
	}
	return nil
}

// zoneOf is the name of a time zone, or the rule at the end of its file (RFC 9636), which the C library takes as well. Without a file it is UTC.
func zoneOf(file string) (string, error) {
	if to, err := os.Readlink(file); err == nil {
		if _, name, ok := strings.Cut(to, "/zoneinfo/"); ok {
			return name, nil
		}
	}
	text, err := os.ReadFile(file)
	if os.IsNotExist(err) {
		return "UTC", nil
	}
	lines := bytes.Split(bytes.TrimSuffix(text, []byte("\n")), []byte("\n"))
	return string(lines[len(lines)-1]), err
}
