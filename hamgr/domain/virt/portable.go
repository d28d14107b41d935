package virt

import (
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
)

// PortableXML returns XML with which a running guest sees the same machine on any host. It takes the guest's
// migratable and live XML, and makes the two settings explicit that depend on the host: the CPU and the time zone.
func PortableXML(migratable, live string) (string, error) {
	t, err := guestxml.ReadTree(migratable)
	if err != nil {
		return "", err
	}
	liveTree, err := guestxml.ReadTree(live)
	if err != nil {
		return "", err
	}
	pinCPU(t, liveTree)
	Retitle(t, GuestTitle) // A guest that has just been restored still has its standby's title.
	_, utcOffset := time.Now().Zone()
	if err := pinTimeZone(t, "/etc/localtime", utcOffset); err != nil {
		return "", err
	}
	return t.String(), nil
}

// pinCPU replaces the configured CPU in t with the CPU that the guest actually has, and keeps the former in the Mark.
// On another host, host-model would mean another CPU, and a named model might get features that it lacks here.
func pinCPU(t, live guestxml.Tree) {
	configured, actual := t.SelectElement("cpu"), live.SelectElement("cpu")
	if configured == nil || actual == nil || guestxml.Text(actual) == guestxml.Text(configured) {
		return
	}
	m := MarkOf(t)
	if m == nil {
		m = &Mark{State: MarkActive, Original: OriginalOf(t)}
	} else if m.Original.SelectElement("cpu") == nil {
		m.Original.AddChild(configured.Copy())
	}
	t.SetOwn(MarkNamespace, m.Element())
	guestxml.Put(t.Element, "cpu", actual.Copy())
}

// pinTimeZone makes a guest clock in local time, as Windows uses it, independent of the host. Otherwise a host in
// another time zone would shift that clock by hours. zoneFile and utcOffset, in seconds, describe this host's zone.
func pinTimeZone(t guestxml.Tree, zoneFile string, utcOffset int) error {
	clock := t.SelectElement("clock").NotNil()
	switch offset := clock.SelectAttrValue("offset", ""); {
	case offset == "localtime":
		zone, err := readTimeZone(zoneFile)
		if err != nil {
			return fmt.Errorf("read this host's time zone: %w", err)
		}
		clock.CreateAttr("offset", "timezone")
		clock.CreateAttr("timezone", zone)
	case offset == "variable" && clock.SelectAttrValue("basis", "") == "localtime":
		adjustment, err := strconv.Atoi(clock.SelectAttrValue("adjustment", ""))
		if err != nil {
			return fmt.Errorf("parse the adjustment of the guest's clock: %w", err)
		}
		clock.CreateAttr("adjustment", strconv.Itoa(adjustment+utcOffset))
		clock.CreateAttr("basis", "utc")
	}
	return nil
}

// readTimeZone returns a value for TZ. That is the zone's name if file is a link into the zoneinfo database, and
// otherwise the rule on the file's last line (RFC 9636). A missing file means UTC.
func readTimeZone(file string) (string, error) {
	target, _ := os.Readlink(file) // If it is not a link, it is read below.
	if _, name, ok := strings.Cut(target, "/zoneinfo/"); ok {
		return name, nil
	}
	data, err := os.ReadFile(file)
	if os.IsNotExist(err) {
		return "UTC", nil
	}
	text := strings.TrimSuffix(string(data), "\n")
	return text[strings.LastIndexByte(text, '\n')+1:], err
}
