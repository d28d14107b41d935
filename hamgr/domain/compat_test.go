package domain

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/storage"
	"github.com/hamgr/hamgr/storage/wire"
	"github.com/hamgr/hamgr/test/check"
)

func TestDeprecatedHostStillWorks(t *testing.T) {
	h, err := Open(t.Context(), "test:///default")
	if err != nil {
		t.Fatal(err)
	}
	defer h.Close()
	h.Images = Images{Own: t.TempDir()}
	info, err := h.Inspect(t.Context(), "test")
	if err != nil {
		t.Fatal(err)
	}
	if err := h.Start(t.Context(), info.XML); !errors.Is(err, ErrBusy) {
		t.Errorf("start a running domain: got %v, want ErrBusy", err)
	}
}

func TestDeprecatedRestore(t *testing.T) {
	const uuid = "6f1d3c0a-52f4-4c7e-9d59-0c1b7a3e8f21"
	h, err := Open(t.Context(), "test:///default")
	check.Must(t, err)
	defer h.Close()
	dir := t.TempDir()
	beforeRestoreDir = dir
	define := func(file string) error {
		data, err := storage.Qcow2(make([]byte, 1<<16))
		check.Must(t, err)
		check.Must(t, os.WriteFile(filepath.Join(dir, file), data, 0o600))
		return h.DefineRestored(t.Context(), fmt.Sprintf(`<domain type="test"><name>web</name><uuid>%s</uuid>
			<memory>1024</memory><os><type>hvm</type></os><devices><disk type="file" device="disk">
			<source file="%s/%s"/><target dev="vda"/></disk></devices></domain>`, uuid, dir, file), wire.Firmware{})
	}
	if err := define("secret"); err == nil || !strings.Contains(err.Error(), "access to the host") {
		t.Errorf("define a guest with a file of the host: got %v, want a refusal", err)
	}
	if defined, err := h.MayRestore(t.Context(), "web", uuid); defined || err != nil {
		t.Errorf("before the restore: got %v and error %v, want false", defined, err)
	}
	check.Must(t, define("web-vda.qcow2"))
	if defined, err := h.MayRestore(t.Context(), "web", uuid); !defined || err != nil {
		t.Errorf("after the restore: got %v and error %v, want true", defined, err)
	}
	if _, err := h.MayRestore(t.Context(), "test", uuid); err == nil {
		t.Error("restore over another guest: got no error, want one")
	}
}
