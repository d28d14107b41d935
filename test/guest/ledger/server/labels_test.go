package server

import (
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"testing"
)

func TestLabels(t *testing.T) {
	l := labelledDisks{sysfs: t.TempDir(), devices: t.TempDir()}
	for device, serial := range map[string]string{"vda": "", "vdb": "one", "vdc": "two"} {
		must(t, os.Mkdir(filepath.Join(l.sysfs, device), 0o755))
		must(t, os.WriteFile(filepath.Join(l.sysfs, device, "serial"), []byte(serial), 0o644))
		must(t, os.WriteFile(filepath.Join(l.devices, device), make([]byte, blockSize), 0o644))
	}
	for _, text := range []string{"a long text", "short"} {
		_, err := l.labels(url.Values{"serial": {"two"}, "text": {text}})
		must(t, err)
	}
	if got, err := l.labels(nil); fmt.Sprint(got) != "map[one: two:short]" {
		t.Errorf("got %v (%v), want only the second text on disk two", got, err)
	}
	if got, err := l.labels(url.Values{"serial": {"three"}, "text": {"x"}}); err == nil {
		t.Errorf("got %v for an unknown disk, want an error", got)
	}
}
