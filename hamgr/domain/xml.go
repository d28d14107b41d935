package domain

import (
	"bytes"
	"context"
	"fmt"
	"hash/fnv"
	"io"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/hostnet"
	"libvirt.org/go/libvirtxml"
)

// standbyXML makes a primary's XML wait for a restore: RAM in a memfd, a file without a name that others
// may write, taps of names no other domain uses, and a mark. MAC addresses, name and UUID
// stay. What the user wrote where it is changed goes into the mark, but for the disks: the former ones are not
// this guest's any more once it has run. One that moves has its memory as its user wants it.
func standbyXML(ctx context.Context, spec StandbySpec, token string) (*libvirtxml.Domain, string, error) {
	t, err := guestxml.ReadTree(spec.XML)
	if err != nil {
		return nil, "", err
	}
	m := &mark{Token: token, State: markWaiting, Moves: spec.Moves, original: originalOf(t)}
	if old := markOf(t); old != nil { // it was a standby before: what it says now are hamgr's words
		m.original = old.original
	}
	t.SetOwn(markSpace, m.element())
	t.RemoveAttr("id")
	// Shared, so that the restored guest writes into the file: a private mapping would keep
	// each page that it changes twice. Neither huge nor locked pages, which a replica has not.
	backing := guestxml.Build("memoryBacking", onDemand())
	if spec.Moves {
		backing = copyOf(m.original.SelectElement("memoryBacking"))
	}
	guestxml.Put(t.Element, "memoryBacking", backing)
	nameTaps(t)
	if err := useReplicas(ctx, t, spec); err != nil {
		return nil, "", err
	}
	if spec.trial {
		keepLogs(t)
	}
	t.DoNotAwaitState() // of the standby that the guest was before
	t.AwaitState()
	d, err := t.Domain()
	return d, t.String(), err
}

// onDemand is memory that takes no room before it is written to.
func onDemand() *libvirtxml.DomainMemoryBacking {
	return &libvirtxml.DomainMemoryBacking{
		MemorySource:     &libvirtxml.DomainMemorySource{Type: "memfd"},
		MemoryAccess:     &libvirtxml.DomainMemoryAccess{Mode: "shared"},
		MemoryAllocation: &libvirtxml.DomainMemoryAllocation{Mode: "ondemand"},
	}
}

// plainXML undoes standbyXML: the user's own words, without a mark. XML that was never a
// standby's is returned as it is.
func plainXML(xml string) (string, error) {
	t, err := guestxml.ReadTree(xml)
	if err != nil {
		return "", err
	}
	m := markOf(t)
	if m == nil {
		return xml, nil
	}
	restoreOriginal(t, m)
	t.DoNotAwaitState()
	return t.String(), nil
}

// plain is plainXML, read.
func plain(xml string) (*libvirtxml.Domain, error) {
	text, err := plainXML(xml)
	if err != nil {
		return nil, err
	}
	return guestxml.Parse(text)
}

// forOthers is the XML of a running guest for another host, which says what the guest has here where that host would take the user's words otherwise.
func forOthers(text, live string) (string, error) {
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
	m := markOf(t)
	if m == nil {
		m = &mark{State: markActive, original: originalOf(t)}
	} else if m.original.SelectElement("cpu") == nil {
		m.original.AddChild(users.Copy())
	}
	t.SetOwn(markSpace, m.element())
	guestxml.Put(t.Element, "cpu", cpu.Copy())
}

// nameTaps gives the taps of a standby names that no other domain uses, of at most 15 characters, as names of links must be.
func nameTaps(t guestxml.Tree) {
	h := fnv.New32a()
	_, _ = io.WriteString(h, t.SelectElement("uuid").NotNil().Text())
	for i, n := range t.Devices("interface") {
		setTap(n, fmt.Sprintf("%s%08x%d", hostnet.TapPrefix, h.Sum32(), i))
	}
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
