package main

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"strconv"
	"strings"
)

// worktree is the top directory of the Git working tree whose code is tested.
type worktree string

// These pathspecs omit the files that a soak writes, and their temporary copies.
const (
	allButRecord = ":(exclude)" + recordFile + "*"
	allButPage   = ":(exclude)" + statusPage + "*"
)

var errModified = errors.New("the working tree is modified")

// commit returns the commit that is checked out. It fails if a file was changed or added since.
func (w worktree) commit(ctx context.Context) (string, error) {
	changes, err := w.git(ctx, "status", "--porcelain", "--untracked-files=all", "--", allButRecord, allButPage)
	if err != nil {
		return "", err
	}
	if changes != "" {
		first, _, _ := strings.Cut(changes, "\n")
		return "", fmt.Errorf("%w (%s)", errModified, first)
	}
	return w.git(ctx, "rev-parse", "HEAD")
}

// distance returns the number of commits between the given one and the one that is checked out. Commits that change
// only the record or the status page are not counted.
func (w worktree) distance(ctx context.Context, commit string) (int, error) {
	count, err := w.git(ctx, "rev-list", "--count", commit+"...HEAD", "--", allButRecord, allButPage)
	if err != nil {
		return 0, err
	}
	return strconv.Atoi(count)
}

func (w worktree) git(ctx context.Context, args ...string) (string, error) {
	var stderr strings.Builder
	cmd := exec.CommandContext(ctx, "git", append([]string{"--no-optional-locks", "-C", string(w)}, args...)...)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("git %s: %w: %s", args[0], err, strings.TrimSpace(stderr.String()))
	}
	return strings.TrimSpace(string(out)), nil
}
