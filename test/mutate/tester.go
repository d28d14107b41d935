package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"
)

// verdict is the result of running the tests against one mutation.
type verdict string

const (
	caught   verdict = "caught"
	survived verdict = "survived"
	timedOut verdict = "timed out"
	invalid  verdict = "did not compile"
)

// A mutation's tests may take allowedSlowdown times as long as without it, plus allowedDelay.
const (
	allowedSlowdown = 3
	allowedDelay    = 10 * time.Second
)

// isolation runs a command in its own namespaces. Mutated code may skip any check or cleanup, so it gets only a
// loopback network, and its mounts and processes end with it.
var isolation = []string{
	"unshare", "--net", "--pid", "--mount-proc", "--kill-child", "sh", "-c", `ip link set lo up && "$@"; exit`, "sh",
}

// tester runs a package's short tests against its mutations.
type tester struct {
	dir    string                   // for temporary files
	tests  string                   // the value of go test's -run
	skip   string                   // the value of go test's -skip
	limits map[string]time.Duration // for the packages whose tests have passed without a mutation
}

// try builds the mutated package and runs its tests. Any failure of that build counts as an invalid mutation.
func (t *tester) try(ctx context.Context, m mutation) (verdict, error) {
	pkg := "./" + filepath.Dir(m.file)
	if t.limits[pkg] == 0 {
		if err := t.baseline(ctx, pkg); err != nil {
			return "", fmt.Errorf("the tests of %s fail without a mutation: %w", pkg, err)
		}
	}

	overlay, err := t.writeOverlay(m)
	if err != nil {
		return "", err
	}
	if t.build(ctx, pkg, overlay) != nil {
		return invalid, nil
	}

	ctx, cancel := context.WithTimeout(ctx, t.limits[pkg])
	defer cancel()
	switch {
	case t.test(ctx, pkg) == nil:
		return survived, nil
	case ctx.Err() != nil:
		return timedOut, nil
	}
	return caught, nil
}

// writeOverlay writes the mutated source, and returns the path of the file for go test's -overlay.
func (t *tester) writeOverlay(m mutation) (string, error) {
	mutated := filepath.Join(t.dir, "mutated.go")
	if err := os.WriteFile(mutated, []byte(m.apply()), 0o600); err != nil {
		return "", err
	}
	replace, err := json.Marshal(map[string]any{"Replace": map[string]string{m.file: mutated}})
	if err != nil {
		return "", err
	}
	overlay := filepath.Join(t.dir, "overlay.json")
	return overlay, os.WriteFile(overlay, replace, 0o600)
}

// baseline runs the tests without a mutation, and derives their time limit from that run.
func (t *tester) baseline(ctx context.Context, pkg string) error {
	if err := t.build(ctx, pkg, ""); err != nil {
		return err
	}
	start := time.Now()
	err := t.test(ctx, pkg)
	t.limits[pkg] = allowedSlowdown*time.Since(start) + allowedDelay
	return err
}

func (t *tester) binary() string { return filepath.Join(t.dir, "mutated.test") }

func (t *tester) build(ctx context.Context, pkg, overlay string) error {
	if err := os.RemoveAll(t.binary()); err != nil {
		return err
	}
	return t.execute(ctx, ".",
		"go", "test", "-c", "-vet=off", "-ldflags=-w", "-overlay="+overlay, "-o", t.binary(), pkg)
}

func (t *tester) test(ctx context.Context, pkg string) error {
	if _, err := os.Stat(t.binary()); errors.Is(err, os.ErrNotExist) {
		return nil // The package has no tests.
	}
	var args []string
	if os.Geteuid() == 0 {
		args = append(args, isolation...)
	}
	args = append(args, t.binary(), "-test.short", "-test.failfast", "-test.run="+t.tests, "-test.skip="+t.skip)
	return t.execute(ctx, pkg, args...)
}

// execute runs a command, and kills its process group when ctx ends.
func (t *tester) execute(ctx context.Context, dir string, args ...string) error {
	cmd := exec.CommandContext(ctx, args[0], args[1:]...)
	cmd.Stdin = strings.NewReader("") // Mutated code may change descriptor 0, which would be the machine's /dev/null.
	cmd.Dir = dir
	cmd.Env = append(cmd.Environ(), "TMPDIR="+t.dir, "RAPID_NOFAILFILE=true")
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	cmd.WaitDelay = 5 * time.Second
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%w\n%s", err, out)
	}
	return nil
}
