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
	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/test/check"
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
		check.Must(t, err)
	}
	if files < 200 {
		t.Errorf("%d files were read: where are the others?", files)
	}
}

func TestExecuteReturnsTheAnswerToItsOwnRequest(t *testing.T) {
	h, err := Open()
	check.Must(t, err)
	defer h.Close()
	ask := func(index int32, flags, padding int) error {
		req, link := nl.NewNetlinkRequest(unix.RTM_GETLINK, flags), nl.NewIfInfomsg(unix.AF_UNSPEC)
		link.Index = index
		req.AddData(link)
		req.AddRawData(make([]byte, padding))
		return h.Execute(req)
	}
	const loopback, missing = 1, 1 << 30
	for _, c := range []struct {
		index          int32
		flags, padding int
		want           error
	}{
		{loopback, unix.NLM_F_ACK, 0, nil},
		{missing, unix.NLM_F_ACK, 0, unix.ENODEV},
		{loopback, 0, 0, unix.EAGAIN},
		{loopback, unix.NLM_F_ACK, 64 << 20, unix.EMSGSIZE},
		{loopback, unix.NLM_F_ACK, 0, nil},
	} {
		if err := ask(c.index, c.flags, c.padding); !errors.Is(err, c.want) {
			t.Errorf("%+v: got %v", c, err)
		}
	}
	if h.Close(); ask(loopback, unix.NLM_F_ACK, 0) == nil {
		t.Error("a closed handle has sent a request")
	}
	if (&Handle{}).Execute(nil) == nil {
		t.Error("a handle without a socket has sent a request")
	}
}
