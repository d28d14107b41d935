package virt

import (
	"errors"
	"fmt"
	"reflect"
	"strings"
	"testing"

	"libvirt.org/go/libvirt"

	"github.com/hamgr/hamgr/test/check"
)

var errNoStorage = libvirt.Error{Code: libvirt.ERR_SYSTEM_ERROR, Message: "Cannot access storage file\n"}

func openTestHost(t *testing.T) *Host {
	h, err := Open(t.Context(), "test:///default")
	check.Must(t, err)
	t.Cleanup(func() { h.Close() })
	return h
}

func TestCallsReportErrorsWithoutCodes(t *testing.T) {
	ctx, h := t.Context(), openTestHost(t)
	onDomain := func(*libvirt.Domain) error { return errNoStorage }
	onConnection := func(*libvirt.Connect) error { return errNoStorage }
	described := func(*libvirt.Connect) error { return fmt.Errorf("read pool default: %w", errNoStorage) }
	named := func(c *libvirt.Connect) error { return WithNamedDomain(c, "test", onDomain) }
	matches := func(*libvirt.Domain) (bool, error) { return false, errNoStorage }
	_, bounded := Bounded(ctx, "read", func() (int, error) { return 0, errNoStorage })
	_, queried := Query(ctx, h, "list the pools", func(*libvirt.Connect) (int, error) { return 0, errNoStorage })

	for name, tc := range map[string]struct {
		err    error
		prefix string
	}{
		"Bounded":                   {bounded, ""},
		"Query":                     {queried, "list the pools: "},
		"WithConnection":            {h.WithConnection(ctx, "list the pools", onConnection), "list the pools: "},
		"described by the callback": {h.WithConnection(ctx, "list the pools", described), "read pool default: "},
		"WithConnectionUnbounded":   {h.WithConnectionUnbounded(onConnection), ""},
		"WithDomain":                {h.WithDomain(ctx, "test", "resume", onDomain), "resume test: "},
		"WithNamedDomain":           {h.WithConnection(ctx, "look for test", named), "guest test: "},
		"DestroyIf":                 {h.DestroyIf(ctx, "test", matches), "destroy test: "},
		"StartDomain":               {h.StartDomain(ctx, "test", 0, onDomain), ""},
	} {
		t.Run(name, func(t *testing.T) {
			if got, want := fmt.Sprint(tc.err), tc.prefix+"Cannot access storage file"; got != want {
				t.Errorf("got the error %q, want %q", got, want)
			}
			if !HasCode(tc.err, errNoStorage.Code) || !errors.Is(tc.err, errNoStorage.Code) {
				t.Errorf("got %#v, want an error that wraps %#v", tc.err, errNoStorage)
			}
		})
	}
}

func TestLibvirtsOwnErrorsHaveNoCodes(t *testing.T) {
	ctx, h := t.Context(), openTestHost(t)
	c, err := libvirt.NewConnect("test:///default")
	check.Must(t, err)
	defer c.Close()
	_, connectErr := connect("test:///no/such/file.xml")
	_, emulatorErr := FindEmulator(c, "", "no-such-architecture", "", "kvm")
	_, capabilitiesErr := Capabilities(new(libvirt.Connect))
	_, xmlErr := DomainXML(new(libvirt.Domain), 0)
	_, monitorErr := h.RunState(ctx, "test")
	_, statsErr := h.FailedRequests(ctx, "test")

	for name, err := range map[string]error{
		"connect":         connectErr,
		"FindEmulator":    emulatorErr,
		"Capabilities":    capabilitiesErr,
		"DomainXML":       xmlErr,
		"RunState":        monitorErr,
		"FailedRequests":  statsErr,
		"DefineXML":       DefineXML(c, "<domain/>"),
		"CreatePaused":    h.CreatePaused(ctx, "web", "token", "<domain/>"),
		"Resume":          h.Resume(ctx, "test"),
		"PingAgent":       h.PingAgent(ctx, "test"),
		"WithNamedDomain": WithNamedDomain(new(libvirt.Connect), "test", nil),
		"ForEachDomain":   ForEachDomain(c, 0, func(d *libvirt.Domain) error { return d.Resume() }),
	} {
		cause, ok := errors.AsType[libvirt.Error](err)
		if !ok || strings.Contains(err.Error(), "Code=") || !strings.Contains(err.Error(), cause.Message) {
			t.Errorf("%s: got the error %q, want libvirt's message without its codes", name, err)
		}
	}
}

func TestWithoutCodes(t *testing.T) {
	busy := libvirt.Error{Code: libvirt.ERR_OPERATION_TIMEOUT, Message: "cannot acquire lock"}
	for name, tc := range map[string]struct {
		err  error
		want string
	}{
		"wrapped": {fmt.Errorf("a: %w", busy), "a: cannot acquire lock"},
		"joined": {errors.Join(busy, fmt.Errorf("b: %w", errNoStorage)),
			"cannot acquire lock\nb: Cannot access storage file"},
		"no message": {libvirt.Error{}, "libvirt failed without a message"},
	} {
		if got := withoutCodes(tc.err).Error(); got != tc.want {
			t.Errorf("%s: got %q, want %q", name, got, tc.want)
		}
	}

	for _, err := range []error{nil, ErrClosed} {
		if got := withoutCodes(err); !reflect.DeepEqual(got, err) {
			t.Errorf("got %#v, want %#v unchanged", got, err)
		}
	}
}
