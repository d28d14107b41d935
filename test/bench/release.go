package main

import (
	"context"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"

	"github.com/hamgr/hamgr/test/internal/release"
	"github.com/hamgr/hamgr/test/lab"
	"github.com/hamgr/hamgr/test/testbed"
)

var against = flag.String("against", release.Newest, "the commit of the release to compare with")

// buildRelease builds the commit $1 in the directory $2, with the same flags as the current source.
const buildRelease = `set -e
git -C "$(git rev-parse --show-toplevel)" archive --prefix=source/ "$1" | tar x -C "$2"
go -C "$2/source" build -tags libvirt_dlopen -o ../hamgr.new ./cmd/hamgr
mv "$2/hamgr.new" "$2/hamgr"
rm -r "$2/source"`

// release returns the release to compare with, and names it in the report. Unlike testbed.Released, it does not build
// the packages, which takes minutes.
func (r *run) release(ctx context.Context) (built testbed.Release, err error) {
	hash, err := exec.CommandContext(ctx, "git", "rev-parse", "--verify", *against+"^{commit}").Output()
	if err != nil {
		return built, fmt.Errorf("find the commit %s, which needs a full clone: %w", *against, err)
	}
	built.Commit = fmt.Sprintf("%.12s", hash)
	r.Versions["release"] = built.Commit
	err = lab.Kept(ctx, "bench-"+built.Commit, func(dir string) error {
		built.Program = filepath.Join(dir, "hamgr")
		if _, err := os.Stat(built.Program); err == nil {
			return nil
		}
		text, err := exec.CommandContext(ctx, "sh", "-c", buildRelease, "sh", built.Commit, dir).CombinedOutput()
		if err != nil {
			return fmt.Errorf("build %s: %w: %s", built.Commit, err, text)
		}
		return nil
	})
	return built, err
}
