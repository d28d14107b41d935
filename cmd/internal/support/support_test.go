package support

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/client"
	"github.com/hamgr/hamgr/hamgr/config"
	"github.com/hamgr/hamgr/test/check"
)

const journal = `level=WARN msg="alarm not delivered" err="Post \"https://chat.example/hooks/SECRET1\": 401 bad token SECRET2"
sudo: COMMAND=/usr/bin/hamgr join 10.0.0.1:7400/h2/0123456789abcdef0123456789abcdef/SECRETAAAAAAAAAAAAAAAAAAAA
level=ERROR err="XML error in <graphics passwd='SECRET3'/>" smtp://bob:SECRET4@mail.example:25 is still readable`

// newBundle returns a bundle whose sources all contain secrets. Its only external program is a journalctl of the test.
func newBundle(t *testing.T) (Bundle, *httptest.Server) {
	dir := t.TempDir()
	t.Setenv("PATH", dir)
	t.Setenv("JOURNAL", journal)
	check.Must(t, os.WriteFile(filepath.Join(dir, "journalctl"), []byte("#!/bin/sh\nprintf %s \"$JOURNAL\"\n"), 0o700))
	check.Must(t, os.WriteFile(filepath.Join(dir, "token"), []byte("SECRET2\n"), 0o600))
	daemon := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprint(w, `{"probe": "http://ann:SECRET5@10.0.0.5/up?a=1\u0026key=SECRET6", "node": "h1"}`)
	}))
	t.Cleanup(daemon.Close)
	cfg := config.Default()
	cfg.InspectorURL = "inspector.example/SECRET7"
	cfg.Alarms = []config.Receiver{{Type: "chat", URL: "https://chat.example/hooks/a SECRET8",
		TokenFile: filepath.Join(dir, "token")}}
	return Bundle{Version: "1.2.3", Config: cfg, Client: client.NewClient(daemon.URL, nil), Since: time.Hour}, daemon
}

func unpack(t *testing.T, b Bundle) map[string]string {
	var out bytes.Buffer
	_, err := b.Write(t.Context(), &out)
	check.Must(t, err)
	zipped, err := gzip.NewReader(&out)
	check.Must(t, err)
	files := map[string]string{}
	for archive := tar.NewReader(zipped); ; {
		header, err := archive.Next()
		if errors.Is(err, io.EOF) {
			return files
		}
		check.Must(t, err)
		text, err := io.ReadAll(archive)
		check.Must(t, err)
		files[path.Base(header.Name)] = string(text)
	}
}

func TestBundleHasNoSecrets(t *testing.T) {
	b, _ := newBundle(t)
	files := unpack(t, b)
	for name, text := range files {
		if strings.Contains(text, "SECRET") {
			t.Errorf("%s contains a secret:\n%s", name, text)
		}
	}
	for name, want := range map[string]string{
		"version.txt": "1.2.3", "config.yaml": "url: https://chat.example", "status.json": `"node": "h1"`,
		"journal.txt": "mail.example:25 is still readable",
	} {
		if !strings.Contains(files[name], want) {
			t.Errorf("%s: got %q, want %q", name, files[name], want)
		}
	}
	if !json.Valid([]byte(files["status.json"])) {
		t.Errorf("status.json: got %s, want valid JSON", files["status.json"])
	}
}

func TestBundleWithoutADaemon(t *testing.T) {
	b, daemon := newBundle(t)
	daemon.Close()
	files := unpack(t, b)
	if !strings.Contains(files["errors.txt"], "status.json: ") || files["journal.txt"] == "" {
		t.Errorf("got %v, want the journal, and an error for status.json", files)
	}
}

func TestBundleOnAFullDisk(t *testing.T) {
	b, _ := newBundle(t)
	full, err := os.OpenFile("/dev/full", os.O_WRONLY, 0)
	check.Must(t, err)
	defer full.Close()
	if _, err := b.Write(t.Context(), full); err == nil {
		t.Error("got no error, want that of the disk")
	}
}
