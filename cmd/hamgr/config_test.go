package main

import (
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/test/commandtest"
)

func TestConfigShowHidesSecrets(t *testing.T) {
	file := filepath.Join(t.TempDir(), "hamgr.yaml")
	text := "identity: " + t.TempDir() + `
epoch: 10ms
inspector_url: http://SECRET@inspector.example:12345/events?token=SECRET
alarms:
  - {type: chat, url: "https://chat.example/hooks/SECRET#SECRET"}
  - {type: mail, url: "smtps://ops:SECRET@mail.example", to: ops@example.org}
  - {type: webhook, url: "ops:SECRET@no-scheme.example"}
`
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}

	for format, wants := range map[string][]string{
		"yaml": {"epoch: 10ms\n", "port: 7400\n", "libvirt_uri: qemu:///system\n", "url: https://chat.example/xxxxx\n"},
		"json": {`"epoch": "10ms"`, `"port": 7400`, `"url": "smtps://xxxxx@mail.example"`},
	} {
		var out strings.Builder
		code := run(t.Context(), []string{"config", "show", "--config", file, "-o", format}, &out, &out)
		for _, want := range wants {
			if code != 0 || !strings.Contains(out.String(), want) || strings.Contains(out.String(), "SECRET") {
				t.Fatalf("got exit code %d and\n%s\nwant %q and no secrets", code, out.String(), want)
			}
		}

		args := []string{"config", "show", "--config", file, "-o", format}
		if got := commandtest.InTerminal(t, 10, func(w io.Writer) { run(t.Context(), args, w, w) }); got != out.String() {
			t.Errorf("got\n%s\nin a narrow terminal, want the same lines as in a pipe", got)
		}
	}
}
