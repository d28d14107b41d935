package main

import (
	"bytes"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/hamgr/hamgr/cmd/internal/command"
)

func TestManPagesKeepArguments(t *testing.T) {
	dir := t.TempDir()
	var stderr bytes.Buffer
	if code := run(t.Context(), []string{"manual", dir}, io.Discard, &stderr); code != 0 {
		t.Fatalf("got exit code %d (%s), want 0", code, &stderr)
	}

	unroff := strings.NewReplacer(`\fB`, "", `\fP`, "", `\-`, "-", `\&`, "")
	var checkPage func(c *cobra.Command)
	checkPage = func(c *cobra.Command) {
		page, err := os.ReadFile(filepath.Join(dir, strings.ReplaceAll(c.CommandPath(), " ", "-")+".1"))
		if err != nil {
			t.Fatal(err)
		}
		if !strings.Contains(unroff.Replace(string(page)), c.Use) {
			t.Errorf("got a page for %s without its usage, want %q in it", c.CommandPath(), c.Use)
		}
		for _, sub := range c.Commands() {
			if sub.IsAvailableCommand() {
				checkPage(sub)
			}
		}
	}

	checkPage((&app{&command.App{Out: io.Discard, ErrOut: io.Discard}}).root())
}
