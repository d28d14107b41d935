package main

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"libvirt.org/go/libvirt"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/config"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/check"
)

func TestStoppedGuestsNeedNoRelease(t *testing.T) {
	conn, err := libvirt.NewConnect("test:///default")
	check.Must(t, err)
	defer conn.Close()
	d, err := conn.DomainDefineXML(`<domain type="test"><name>clean</name><memory>1024</memory><os><type>hvm</type></os></domain>`)
	check.Must(t, err)
	defer d.Free()
	defer d.Undefine()
	check.Must(t, d.Create())
	check.Must(t, d.Shutdown())

	cfg := config.Config{DataDir: t.TempDir()}
	check.Must(t, os.WriteFile(filepath.Join(cfg.DataDir, "guests.json"), []byte(`{"clean":{},"off":{},"test":{}}`), 0o600))
	var off apiv1.ProtectionStatus
	off.Domain, off.Phase = "off", core.Off
	for uri, want := range map[string][]string{"test:///default": {"test"}, "test:///missing": {"clean", "test"}} {
		ctx, cancel := context.WithCancel(t.Context())
		t.Cleanup(cancel)
		if cfg.LibvirtURI = uri; uri == "test:///missing" {
			cancel()
		}
		if got := waitingGuests(ctx, cfg, apiv1.Status{Protections: []apiv1.ProtectionStatus{off}}); !slices.Equal(got, want) {
			t.Errorf("got %v with libvirt at %s, want %v", got, uri, want)
		}
	}
}
