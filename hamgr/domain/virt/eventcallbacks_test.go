package virt

import (
	"testing"

	"libvirt.org/go/libvirt"

	"github.com/hamgr/hamgr/test/check"
)

func TestOnlyACompletedBlockJobIsAnEvent(t *testing.T) {
	h, err := Open(t.Context(), "test:///default")
	check.Must(t, err)
	defer h.Close()
	events := h.Events(t.Context(), EventDiskJobDone)

	for status, want := range map[libvirt.ConnectDomainEventBlockJobStatus]int{
		libvirt.DOMAIN_BLOCK_JOB_READY: 0, libvirt.DOMAIN_BLOCK_JOB_COMPLETED: 1,
	} {
		before := len(events)
		check.Must(t, h.WithDomain(t.Context(), "test", "report a job of", func(d *libvirt.Domain) error {
			h.onBlockJob(nil, d, &libvirt.DomainEventBlockJob{Status: status})
			return nil
		}))
		if got := len(events) - before; got != want {
			t.Errorf("status %d: got %d events, want %d", status, got, want)
		}
	}
}
