package virt

import (
	"bytes"
	"context"
	"hash/maphash"
	"os"
	"sync"
	"time"
)

// Asking libvirt for a guest's XML, and parsing it, takes milliseconds. libvirt has events for only some changes of a
// running guest, but it saves all of them in the guest's status file, because they must survive its own restart.

// memoPeriod is the longest time for which a Memo keeps a result. It covers a status file that libvirt has failed to
// write, and a lost event.
const memoPeriod = time.Minute

var memoSeed = maphash.MakeSeed()

// Memo keeps a result that depends only on a running guest's definitions and block jobs, so that it can be polled
// cheaply. The zero value is empty. A Memo serves one guest, and is not safe for concurrent use.
type Memo[T any] struct {
	revision revision
	value    T
}

// Get returns the previous result if nothing has changed since, and otherwise calls read. It never keeps an error. It
// always calls read if the guest is not running, or if libvirt is down.
func (m *Memo[T]) Get(h *Host, guest string, read func() (T, error)) (T, error) {
	return m.get(h.revisionOf(guest), read)
}

func (m *Memo[T]) get(now revision, read func() (T, error)) (T, error) {
	if now.known && now == m.revision {
		return m.value, nil
	}
	*m = Memo[T]{}
	value, err := read()
	if err == nil {
		m.revision, m.value = now, value
	}
	return value, err
}

// InspectCached is Inspect for loops that poll a guest's definition. It asks libvirt only when a Memo would, so the
// result's State and Reason may be outdated. The result is shared, and must not be changed.
func (h *Host) InspectCached(ctx context.Context, name string) (Info, error) {
	return h.inspectAt(name, h.revisionOf(name), func() (Info, error) { return h.Inspect(ctx, name) })
}

func (h *Host) inspectAt(name string, now revision, inspect func() (Info, error)) (Info, error) {
	var memo Memo[Info] // A copy needs no lock while libvirt is asked.
	if last, ok := h.inspected.Load(name); ok {
		memo = *last.(*Memo[Info])
	}
	before := memo.revision
	info, err := memo.get(now, inspect)
	if memo.revision != before {
		h.inspected.Store(name, &memo)
		time.AfterFunc(memoPeriod, func() { h.inspected.CompareAndDelete(name, &memo) })
	}
	return info, err
}

// outdations counts the calls of outdateMemos for each guest.
var outdations = struct {
	sync.Mutex
	count map[string]uint64
}{count: map[string]uint64{}}

// outdateMemos makes a guest's Memos read again, after a change that libvirt's files do not show. It spares the other
// guests, which poll at the same moment and would occupy all of libvirtd's workers.
func outdateMemos(guest string) {
	outdations.Lock()
	defer outdations.Unlock()
	outdations.count[guest]++
}

// revision changes whenever a Memo has to read again.
type revision struct {
	known      bool
	live       uint64 // a hash of the live definition
	modified   int64  // see DefinitionModified
	outdated   uint64 // see outdateMemos
	reconnects uint64
	period     int64
}

func (h *Host) revisionOf(guest string) revision {
	status, _ := os.ReadFile(statusFile(guest)) // Without the file, the revision is unknown.
	return h.revisionWith(guest, status, DefinitionModified(guest))
}

// revisionWith ignores what precedes the definition in a status file, because that changes at each checkpoint. The
// guest's name shifts its periods, so that the guests of a host are not all read at once.
func (h *Host) revisionWith(guest string, status []byte, modified time.Time) revision {
	_, live, found := bytes.Cut(status, []byte("<domain "))
	if !found || h.Disconnected() {
		return revision{}
	}
	shift := time.Duration(maphash.String(memoSeed, guest) % uint64(memoPeriod))
	outdations.Lock()
	outdated := outdations.count[guest]
	outdations.Unlock()
	return revision{
		known: true, live: maphash.Bytes(memoSeed, live), modified: modified.UnixNano(), outdated: outdated,
		reconnects: h.reconnects.Load(), period: time.Now().Add(shift).Truncate(memoPeriod).Unix(),
	}
}
