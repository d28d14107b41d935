package virt

import (
	"testing"

	"libvirt.org/go/libvirt"
)

// TestEndOf checks that only a deliberate stop counts as EndByRequest.
func TestEndOf(t *testing.T) {
	for _, c := range []struct {
		state  libvirt.DomainState
		reason libvirt.DomainShutoffReason
		want   End
	}{
		{libvirt.DOMAIN_RUNNING, 0, EndNone},
		{libvirt.DOMAIN_SHUTOFF, libvirt.DOMAIN_SHUTOFF_SHUTDOWN, EndByRequest},
		{libvirt.DOMAIN_SHUTOFF, libvirt.DOMAIN_SHUTOFF_DESTROYED, EndByRequest},
		{libvirt.DOMAIN_SHUTOFF, libvirt.DOMAIN_SHUTOFF_CRASHED, EndCrash},
		{libvirt.DOMAIN_SHUTOFF, libvirt.DOMAIN_SHUTOFF_FAILED, EndCrash},
		{libvirt.DOMAIN_SHUTOFF, libvirt.DOMAIN_SHUTOFF_UNKNOWN, EndCrash},
		{libvirt.DOMAIN_SHUTOFF, libvirt.DOMAIN_SHUTOFF_DAEMON, EndCrash}, // libvirtd killed a hung QEMU when it restarted.
		{libvirt.DOMAIN_CRASHED, 0, EndCrash},
	} {
		if got := (domainState{c.state, int(c.reason)}).end(); got != c.want {
			t.Errorf("state %d, reason %d: got %d, want %d", c.state, c.reason, got, c.want)
		}
	}
}

// TestNeverRan checks that a guest which was lost with its host is recognized after the host has booted.
func TestNeverRan(t *testing.T) {
	for reason, want := range map[libvirt.DomainShutoffReason]bool{
		libvirt.DOMAIN_SHUTOFF_UNKNOWN: true, libvirt.DOMAIN_SHUTOFF_FAILED: true, libvirt.DOMAIN_SHUTOFF_SHUTDOWN: false,
		libvirt.DOMAIN_SHUTOFF_DESTROYED: false, libvirt.DOMAIN_SHUTOFF_CRASHED: false, libvirt.DOMAIN_SHUTOFF_SAVED: false,
	} {
		i := Info{State: stateNames[libvirt.DOMAIN_SHUTOFF], Reason: domainState{libvirt.DOMAIN_SHUTOFF, int(reason)}.reasonName()}
		if i.NeverRan() != want {
			t.Errorf("reason %q: got %v, want %v", i.Reason, !want, want)
		}
	}
	if (Info{State: stateRunning}).NeverRan() {
		t.Error("got true for a running guest, want false")
	}
}
