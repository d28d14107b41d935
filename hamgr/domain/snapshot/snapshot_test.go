package snapshot

import (
	"context"
	"errors"
	"reflect"
	"strings"
	"testing"
	"time"
	"uuid"

	"libvirt.org/go/libvirt"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/test/check"
)

func TestListDescribesSnapshotsOldestFirst(t *testing.T) {
	b := newBed(t)
	b.take("off", false)
	b.start()
	b.take("running", false)
	check.Must(t, b.domain.Suspend())
	b.take("paused", false)
	b.take("disks", true)
	b.editMetadata("disks", "about disks", "about disks"+deletionMark)
	for name, created := range map[string]string{"off": "30", "running": "10", "paused": "20", "disks": "20"} {
		s := b.metadata(name)
		s.SelectElement("creationTime").SetText(created)
		b.redefine(s, 0)
	}

	at := func(seconds int64) time.Time { return time.Unix(seconds, 0).UTC() }
	want := []apiv1.GuestSnapshot{
		{Name: "running", Description: "about running", Time: at(10), Parent: "off", Memory: true},
		{Name: "paused", Description: "about paused", Time: at(20), Parent: "running", Memory: true},
		{Name: "disks", Description: "about disks", Time: at(20), Parent: "paused", Current: true, External: true, PartlyDeleted: true},
		{Name: "off", Description: "about off", Time: at(30)},
	}
	if got := b.list(); !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

func TestListIgnoresAnotherGuestWithTheSameName(t *testing.T) {
	b := newBed(t)
	b.take("monday", false)
	if got, err := List(t.Context(), b.host, b.name, uuid.New().String()); err != nil || got == nil || len(got) > 0 {
		t.Errorf("got %#v and %v, want an empty list", got, err)
	}
}

func TestListIsNeverIncomplete(t *testing.T) {
	failEachCall(t, func(t *testing.T) (*bed, func() error) {
		b := newBed(t)
		b.take("monday", false)
		b.take("tuesday", false)
		return b, func() error {
			_, err := List(t.Context(), b.host, b.name, b.uuid)
			return err
		}
	}, nil)
}

func TestListReportsMetadataThatItCannotParse(t *testing.T) {
	b := newBed(t)
	b.take("monday", false)
	for text, want := range map[string]string{"": "it is empty", "<domain/>": "parse a snapshot"} {
		replace(t, &snapshotXML, func(*libvirt.DomainSnapshot, libvirt.DomainSnapshotXMLFlags) (string, error) { return text, nil })
		_, err := List(t.Context(), b.host, b.name, b.uuid)
		b.wantError(err, want)
	}
}

func TestDefinitionOfASnapshotIsThatForTheNextStart(t *testing.T) {
	const live, next = "<domain><name>old</name><title>live</title></domain>", "<name>old</name><title>next</title>"
	for text, title := range map[string]string{live: "live", live + "<inactiveDomain>" + next + "</inactiveDomain>": "next"} {
		s, err := parse("<domainsnapshot>" + text + "</domainsnapshot>")
		check.Must(t, err)
		want := "<domain><name>renamed</name><title>" + title + "</title></domain>"
		if got := s.definition("renamed").String(); got != want || strings.Contains(s.tree.String(), "renamed") {
			t.Errorf("got %s and the snapshot %s, want %s and no change", got, s.tree, want)
		}
	}
}

// A handle that is not freed keeps its connection open.
func TestNoHandleIsLeaked(t *testing.T) {
	b := newBed(t)
	var pool []*libvirt.Connect
	var hold func(*libvirt.Connect) error
	hold = func(c *libvirt.Connect) error { // Nested calls get different connections.
		if pool = append(pool, c); len(pool) == 3 {
			return c.Ref()
		}
		return errors.Join(c.Ref(), b.host.WithConnection(context.Background(), "hold", hold))
	}
	check.Must(t, b.host.WithConnection(t.Context(), "hold", hold))

	_, err := b.change("monday").Create(t.Context(), nil)
	check.Must(t, err)
	b.revertError = errLibvirt
	_, err = b.change("monday").Revert(t.Context())
	check.Must(t, err)
	check.Must(t, b.change("monday").Delete(t.Context()))

	check.Must(t, b.host.Close())
	for _, c := range pool {
		if references, err := c.Close(); references != 0 || err != nil {
			t.Errorf("a connection is still in use (%v)", err)
		}
	}
}
