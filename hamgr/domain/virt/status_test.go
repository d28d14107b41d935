package virt

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"libvirt.org/go/libvirt"
	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/domain/hostnet"
)

// TestPauseReason: a guest that stands still for a checkpoint is none that somebody has suspended.
func TestPauseReason(t *testing.T) {
	for text, want := range map[string]string{
		"<!--\nWARNING: ...\n-->\n\n<domstatus state='paused' reason='user' pid='73'>": PausedByUser,
		"<domstatus state='paused' reason='unknown' pid='73'>":                         "",
		"<domstatus state='paused' reason='panicked' pid='73'>":                        "panicked",
		"<domstatus state='crashed' reason='panicked' pid='73'>":                       PausedByPanic,
		"<domstatus state='pmsuspended' reason='unknown' pid='73'>":                    PausedBySleep,
		"<domstatus state='running' reason='unpaused' pid='73'>":                       "",
		"<domstatus state='paused' reas":                                               "",
	} {
		if got := parsePauseReason([]byte(text)); got != want {
			t.Errorf("%s: %q", text, got)
		}
	}
}

// TestPauseWhile: a pause that libvirt has ignored is repeated. One that has had an effect is not, although the
// guest's user lets it run again a moment later.
func TestPauseWhile(t *testing.T) {
	for ignored := range 3 {
		synctest.Test(t, func(t *testing.T) {
			resumed, pauses := time.Now(), 0
			running := func() bool { return !time.Now().Before(resumed) }
			err := pauseUntilStopped(t.Context(), func() (bool, error) { return running(), nil }, func() error {
				if pauses++; pauses > ignored {
					resumed = time.Now().Add(time.Millisecond)
				}
				return nil
			})
			if time.Sleep(time.Second); err != nil || pauses != ignored+1 || !running() {
				t.Errorf("%d ignored, %d pauses; it runs: %v; %v", ignored, pauses, running(), err)
			}
		})
	}
}

// TestSwitchedOff: what libvirt notes of a link that was switched off for the guest.
func TestSwitchedOff(t *testing.T) {
	off := parseDisabledLinks([]byte(`<domstatus state='running' reason='booted' pid='42'><domain type='kvm' id='1'><devices>
  <interface type='bridge'><target dev='vnet0'/><link state='down'/></interface>
  <interface type='bridge'><target dev='vnet1'/></interface></devices></domain></domstatus>`))
	if !off["vnet0"] || off["vnet1"] {
		t.Errorf("%v", off)
	}
}

// TestEndOf: only what somebody asked for ends a protection.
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
		{libvirt.DOMAIN_SHUTOFF, libvirt.DOMAIN_SHUTOFF_DAEMON, EndCrash}, // a hung one, as libvirtd was restarted
		{libvirt.DOMAIN_CRASHED, 0, EndCrash},
	} {
		if got := (domainState{c.state, int(c.reason)}).end(); got != c.want {
			t.Errorf("state %d, reason %d: %d", c.state, c.reason, got)
		}
	}
}

// TestNeverRan: a guest that was lost with its host is as libvirt finds it when the host has booted.
func TestNeverRan(t *testing.T) {
	for reason, want := range map[libvirt.DomainShutoffReason]bool{
		libvirt.DOMAIN_SHUTOFF_UNKNOWN: true, libvirt.DOMAIN_SHUTOFF_FAILED: true, libvirt.DOMAIN_SHUTOFF_SHUTDOWN: false,
		libvirt.DOMAIN_SHUTOFF_DESTROYED: false, libvirt.DOMAIN_SHUTOFF_CRASHED: false, libvirt.DOMAIN_SHUTOFF_SAVED: false,
	} {
		i := Info{State: stateNames[libvirt.DOMAIN_SHUTOFF], Reason: domainState{libvirt.DOMAIN_SHUTOFF, int(reason)}.reasonName()}
		if i.NeverRan() != want {
			t.Errorf("%q: %v", i.Reason, !want)
		}
	}
	if (Info{State: stateRunning}).NeverRan() {
		t.Error("it runs")
	}
}

// TestNICs: what libvirt does to a tap besides is known from the domain's XML.
func TestNICs(t *testing.T) {
	var d libvirtxml.Domain
	err := d.Unmarshal(`<domain type='kvm'><name>g1</name><devices>
		<interface type='bridge'><mac address='52:54:00:00:00:01'/><source bridge='br0'/><target dev='vnet0'/></interface>
		<interface type='bridge'><mac address='52:54:00:00:00:02'/><source bridge='ovs0'/>
			<virtualport type='openvswitch'><parameters interfaceid='fa634761-98f6-40c2-bc7a-8ceeb54e746e'/></virtualport><target dev='vnet1'/></interface>
		<interface type='bridge'><mac address='52:54:00:00:00:03'/><source bridge='br0'/><target dev='vnet2'/><filterref filter='clean-traffic'/></interface>
	</devices></domain>`)
	must(t, err)
	want := []NIC{
		{Tap: "vnet0", MAC: "52:54:00:00:00:01", Bridge: "br0", Network: "br0"},
		{Tap: "vnet1", MAC: "52:54:00:00:00:02", Bridge: "ovs0", Network: "ovs0", OpenVSwitch: true,
			Port: hostnet.Port{Interface: "fa634761-98f6-40c2-bc7a-8ceeb54e746e"}},
		{Tap: "vnet2", MAC: "52:54:00:00:00:03", Bridge: "br0", Network: "br0", Filtered: true},
	}
	if got := NICsOf(&d); !slices.Equal(got, want) {
		t.Errorf("%+v", got)
	}
}

// TestSleepOrdered has what QEMU says of a guest that runs, of one that sleeps or is about to, and where no register is.
func TestSleepOrdered(t *testing.T) {
	for text, want := range map[string]bool{
		"portw[0x0604] = 0x0001\r\n": false, "portw[0x0604] = 0x0401\r\n": true, "portw[0xb004] = 0xffff\r\n": false, "unknown command: 'i'\r\n": false, "": false,
	} {
		if value, got := parseSleepRequest(text); got != want || got && value != 0x401 {
			t.Errorf("%q: %#x, %v", text, value, got)
		}
	}
}

// TestTurns: a QEMU is asked one thing at a time. Who gives up before its turn has asked nothing, and others do not wait.
func TestTurns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newPool("")
		end, err := c.lockQEMU(t.Context(), "hung")
		must(t, err)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if _, err := c.lockQEMU(ctx, "hung"); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("two at a time: %v", err)
		}
		began := time.Now()
		if _, err := c.lockQEMU(t.Context(), "hung"); err == nil || time.Since(began) != callTimeout {
			t.Errorf("waited for %v: %v", time.Since(began), err)
		}
		other, err := c.lockQEMU(ctx, "other")
		if err == nil {
			t.Error("a turn after the end of its context")
			other()
		}
		other, err = c.lockQEMU(t.Context(), "other")
		must(t, err)
		other()
		go func() {
			time.Sleep(time.Minute / 2)
			end()
		}()
		next, err := c.lockQEMU(t.Context(), "hung")
		must(t, err)
		next()
	})
}

// TestRepeatable: what has an effect of its own each time is not sent again when libvirtd was restarted.
func TestRepeatable(t *testing.T) {
	for line, want := range map[string]bool{
		`{"execute":"query-status"}`: true, `{ "execute": "qom-get", "arguments": {}}`: true,
		`{"execute":"stop"}`: true, `{"execute":"migrate-set-parameters","arguments":{"max-bandwidth":1}}`: true,
		`{"execute":"cont"}`: false, `{"execute":"migrate","arguments":{"uri":"query-"}}`: false, `{"execute":"drive-mirror","arguments":{"execute":"stop"}}`: false,
	} {
		if got := idempotentCommand.MatchString(line); got != want {
			t.Errorf("%s: %v", line, got)
		}
	}
}

func TestPoolKeepsFewIdleConnections(t *testing.T) {
	h, err := Open(t.Context(), "test:///default")
	must(t, err)
	defer h.Close()
	var nest func(depth int) error
	nest = func(depth int) error {
		if depth == 0 {
			return nil
		}
		return h.WithConnectionUnbounded(func(*libvirt.Connect) error { return nest(depth - 1) })
	}
	must(t, nest(maxIdle+2))
	if got := len(h.pool.idle); got != maxIdle {
		t.Errorf("got %d idle connections, want %d", got, maxIdle)
	}
}
