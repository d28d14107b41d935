package main

import (
	"errors"
	"io/fs"
	"reflect"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/hamgr/hamgr/test/check"
)

const samplePage = "## First\ntext\n```sh\ncd /\n## a comment\n```\n## Second\n```console\nh1$ a\n  one\ntwo\nh2$ b\n```\n"

func TestParsePage(t *testing.T) {
	got, err := parsePage(samplePage)
	check.Must(t, err)
	want := []block{
		{"First", []command{{script: "cd /\n## a comment\n"}}},
		{"Second", []command{{"h1", "a", []string{"one", "two"}}, {"h2", "b", nil}}},
	}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestReadManualNeedsBothPages(t *testing.T) {
	for _, only := range []string{"walkthrough.md", "outage.md"} {
		if _, err := readManual(fstest.MapFS{only: {}}); !errors.Is(err, fs.ErrNotExist) {
			t.Errorf("with only %s: got the error %v, want a missing file", only, err)
		}
	}
}

func TestParsePageRejectsWhatCannotRun(t *testing.T) {
	for want, page := range map[string]string{
		`"yaml"`:        "```yaml\na: b\n```",
		"has no prompt": "```console\n$ ls\n```",
		"indented":      "1. Run this:\n   ```sh\n   ls\n   ```",
	} {
		if _, err := parsePage(page); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got the error %v, want %q in it", err, want)
		}
	}
}

func FuzzParsePage(f *testing.F) {
	f.Add(samplePage)
	f.Fuzz(func(t *testing.T, page string) {
		blocks, _ := parsePage(page) // A rejected page has no blocks.
		for _, b := range blocks {
			for _, c := range b.commands {
				if !strings.Contains(page, c.script) {
					t.Errorf("got the command %q, which is not on the page", c.script)
				}
				check.Must(t, checkOutput(strings.Join(c.shown, "\n"), c.shown))
			}
		}
	})
}
