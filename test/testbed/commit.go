package testbed

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"

	"github.com/hamgr/hamgr/test/lab"
)

// buildCommit builds the commit $1 in the directory $2, with the same flags as the current source.
const buildCommit = `set -e
git -C "$(git rev-parse --show-toplevel)" archive --prefix=source/ "$1" | tar x -C "$2"
go -C "$2/source" build -tags libvirt_dlopen -o ../hamgr.new ./cmd/hamgr
mv "$2/hamgr.new" "$2/hamgr"
rm -r "$2/source"`

// BuildCommit builds the hamgr of a commit, and keeps it in the lab's cache. Unlike Released, it does not build the
// packages, which takes minutes. For an empty commit, the result has no Program, which selects the current source in
// Options.
func BuildCommit(ctx context.Context, commit string) (built Release, err error) {
	if commit == "" {
		return built, nil
	}
	hash, err := exec.CommandContext(ctx, "git", "rev-parse", "--verify", commit+"^{commit}").Output()
	if err != nil {
		return built, fmt.Errorf("find the commit %s, which needs a full clone: %w", commit, err)
	}
	built.Commit = fmt.Sprintf("%.12s", hash)
	err = lab.Kept(ctx, "bench-"+built.Commit, func(dir string) error {
		built.Program = filepath.Join(dir, "hamgr")
		if _, err := os.Stat(built.Program); err == nil {
			return nil
		}
		text, err := exec.CommandContext(ctx, "sh", "-c", buildCommit, "sh", built.Commit, dir).CombinedOutput()
		if err != nil {
			return fmt.Errorf("build %s: %w: %s", built.Commit, err, text)
		}
		return nil
	})
	return built, err
}
