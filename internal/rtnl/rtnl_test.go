package rtnl

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// TestAskedAgain checks that an interrupted or unanswered query is retried a limited number of times.
func TestAskedAgain(t *testing.T) {
	for _, c := range []struct {
		err   error
		times int // how often the kernel returns the error
		asked int
		says  string // a part of the expected error, or "" for success
	}{
		{nil, 0, 1, ""},
		{netlink.ErrDumpInterrupted, 5, 6, ""},
		{netlink.ErrDumpInterrupted, 1000, maxInterrupted, "keep changing"},
		{unix.EAGAIN, 1, 2, ""},
		{unix.EAGAIN, 1000, maxTimeouts, "did not respond within 2s"},
		{unix.ENODEV, 1000, 1, "no such device"},
	} {
		synctest.Test(t, func(t *testing.T) {
			asked := 0
			answer, err := retryQuery(func() (string, error) {
				if asked++; asked <= c.times {
					return "a part", fmt.Errorf("list: %w", c.err)
				}
				return "all", nil
			})
			switch {
			case asked != c.asked:
				t.Errorf("%v: asked %d times, want %d", c.err, asked, c.asked)
			case c.says == "" && (err != nil || answer != "all"):
				t.Errorf("%v: got %q, %v, want the complete list", c.err, answer, err)
			case c.says != "" && (!errors.Is(err, c.err) || !strings.Contains(err.Error(), c.says)):
				t.Errorf("got %v, want %v with %q", err, c.err, c.says)
			}
		})
	}
}

// lists matches the library functions that can return a partial list.
var lists = regexp.MustCompile(`\bnetlink\.(\w+List|NewHandle|LinkGetProtinfo)\b|\bnet\.Interface(s|ByName|ByIndex)\(`)

// TestNobodyElseLists checks that no code bypasses this package, because it would occasionally get a partial list.
func TestNobodyElseLists(t *testing.T) {
	files := 0
	for _, root := range []string{"bufferqdisc", "cmd", "detector", "hamgr", "internal", "qmp", "storage"} {
		err := filepath.WalkDir("../../"+root, func(path string, d fs.DirEntry, err error) error {
			if err != nil || d.IsDir() || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") ||
				strings.HasPrefix(path, "../../internal/rtnl/") {
				return err
			}
			files++
			text, err := os.ReadFile(path)
			for _, found := range lists.FindAllString(string(text), -1) {
				t.Errorf("%s: %s asks the kernel by itself; package rtnl does that, and again where the answer lacks something", path, found)
			}
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	if files < 200 {
		t.Errorf("%d files were read: where are the others?", files)
	}
}
