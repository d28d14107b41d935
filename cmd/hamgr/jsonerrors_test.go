package main

import (
	"bytes"
	"context"
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/hamgr/hamgr/cmd/internal/command"
	"github.com/hamgr/hamgr/cmd/internal/command/all"
	"github.com/hamgr/hamgr/cmd/internal/jsonerror"
	"github.com/hamgr/hamgr/test/commandtest"
)

// runClient is the program hamgr-client.
func runClient(ctx context.Context, args []string, out, errOut io.Writer) int {
	a := &command.App{ClientOnly: true, Out: out, ErrOut: errOut}
	return a.Run(ctx, a.Root(all.Commands), args)
}

// wantJSONError checks that a command line fails with one JSON document, and with the exit code that it has without
// -o json. It returns that code.
func wantJSONError(t *testing.T, program commandtest.Run, args ...string) int {
	t.Helper()
	var out bytes.Buffer
	want := program(t.Context(), args, io.Discard, io.Discard)
	code := program(t.Context(), slices.Concat(args, []string{"-o", "json"}), &out, io.Discard)
	var d jsonerror.Document
	if err := json.Unmarshal(out.Bytes(), &d); err != nil || d.Error.Code == "" || d.Error.Message == "" || code != want || code == 0 {
		t.Errorf("%v: got %d and %q, want %d and one error", args, code, &out, want)
	}
	return code
}

func TestEveryUsageErrorIsJSON(t *testing.T) {
	walk((&app{&command.App{}}).root(), func(c *cobra.Command) {
		if code := wantJSONError(t, run, append(strings.Fields(c.CommandPath())[1:], "--zzz")...); code != 2 {
			t.Errorf("%s: got exit code %d, want 2", c.CommandPath(), code)
		}
	})
}

func TestEveryFailedRequestIsJSON(t *testing.T) {
	t.Setenv("HAMGR_URL", "")
	t.Setenv("HAMGR_AS", "")
	t.Setenv("XDG_CACHE_HOME", t.TempDir())
	refusing := newNode(t)
	broken := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }))
	t.Cleanup(broken.Close)
	noDaemon := filepath.Join(t.TempDir(), "none")

	values := strings.NewReplacer("<size>", "10G", "<buffer|restart|checkpoint>", "buffer", "<file>", noDaemon,
		"check [guest]", "check web1")
	optional, required := regexp.MustCompile(`\[.*|\.\.\.`), regexp.MustCompile(`<(\w+)[^>]*>`)
	root := &cobra.Command{Use: "hamgr"}
	root.AddCommand(all.Commands(&command.App{})...)
	walk(root, func(c *cobra.Command) {
		if c.HasSubCommands() || c.Name() == "relay" { // It makes no request until it receives one.
			return
		}
		use := required.ReplaceAllString(optional.ReplaceAllString(values.Replace(c.Use), ""), "$1")
		args := slices.Clip(slices.Concat(strings.Fields(c.CommandPath())[1:], strings.Fields(use)[1:]))
		t.Run(c.CommandPath(), func(t *testing.T) {
			wantJSONError(t, run, append(args, "--socket", noDaemon)...)
			wantJSONError(t, run, append(args, "--url", refusing.URL)...)
			wantJSONError(t, runClient, append(args, "--url", broken.URL)...)
			wantJSONError(t, runClient, args...)
		})
	})
}
