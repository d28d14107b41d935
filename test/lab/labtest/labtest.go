// Package labtest runs the tests of a package on a host of a lab: they see that host's
// kernel, and what they leave behind goes with it.
package labtest

import (
	"context"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hamgr/hamgr/test/lab"
)

const (
	// Variable is set, to the host's kind, where a test runs on a host of a lab.
	Variable = "HAMGR_TEST_ON"
	// Only may be set by a developer to the pattern of the tests to run there. All: none.
	Only = "HAMGR_TEST_ONLY"
)

const (
	limit   = 20 * time.Minute
	selfDir = "/opt/test"
)

// On says whether this is a host of that kind.
func On(kind lab.Kind) bool { return os.Getenv(Variable) == string(kind) }

// Run runs all tests of this test binary on a new host of that kind, where it does nothing.
// The program's TestMain has to begin with lab.Init. A test that skips there fails here:
// the host has what they need. With -short the calling test is skipped.
func Run(t *testing.T, kind lab.Kind, env ...string) {
	t.Helper()
	if os.Getenv(Variable) != "" {
		return
	}
	if testing.Short() {
		t.Skip("makes a lab")
	}
	p, err := lab.Prepare(t.Context(), os.Stderr) // the first time it takes as long as the network does
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), limit)
	defer cancel()
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	dir, err := os.Getwd()
	if err != nil {
		t.Fatal(err)
	}
	// Tests read their testdata from where their package's source is.
	binds := []lab.Bind{{From: filepath.Dir(self), To: selfDir}, {From: dir, To: dir}}
	if kind == lab.KVM {
		machine, err := lab.PrepareKVM(t.Context(), p, p, os.Stderr)
		if err != nil {
			t.Fatal(err)
		}
		binds = append(binds, machine)
	}
	l, err := lab.Up(ctx, lab.Spec{Root: p.Root, RunDir: t.TempDir(), Hosts: 1, Kind: kind, Binds: binds})
	if err != nil {
		t.Fatal(err)
	}
	defer l.Down()
	args := append([]string{"env", "-C", dir, Variable + "=" + string(kind)}, env...)
	args = append(args, filepath.Join(selfDir, filepath.Base(self)), "-test.v", "-test.timeout=19m")
	if only := os.Getenv(Only); only != "" {
		args = append(args, "-test.run="+only)
	}
	var said strings.Builder
	c := l.Host("h1").Command(ctx, args...)
	c.Stdout = io.MultiWriter(&said, t.Output()) // as it comes: it can take long
	c.Stderr = c.Stdout
	err = c.Run()
	out := said.String()
	if err != nil || strings.Contains(out, "--- SKIP") || !strings.Contains(out, "--- PASS: Test") {
		t.Errorf("not all tests ran and passed on a host of kind %s: %v", kind, err)
	}
}
