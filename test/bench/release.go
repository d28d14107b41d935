package main

import (
	"context"
	"flag"
	"fmt"
	"os/exec"
	"path/filepath"

	"github.com/hamgr/hamgr/test/internal/release"
	"github.com/hamgr/hamgr/test/lab"
	"github.com/hamgr/hamgr/test/testbed"
)

// againstSelf is the value of -against that compares the current source with itself.
const againstSelf = "self"

var against = flag.String("against", release.Newest,
	"the commit of the release to compare with, or "+againstSelf+" for the current source")

// releaseProgram returns the path of the hamgr to compare with, and names its version in the report. As in
// testbed.Options, an empty path is the current source.
func (r *run) releaseProgram(ctx context.Context) (string, error) {
	if *against == againstSelf {
		r.Versions[released.name] = againstSelf
		return "", nil
	}
	built, err := testbed.BuildCommit(ctx, *against)
	r.Versions[released.name] = built.Commit
	return built.Program, err
}

// copyTuneTool builds the tuneTool of the commit $1 in the directory $2, unless it is there, and copies it to $3.
const copyTuneTool = `set -e
if [ ! -e "$2/kvmtune" ]; then
	git -C "$(git rev-parse --show-toplevel)" archive --prefix=source/ "$1" | tar x -C "$2"
	go -C "$2/source" build -tags libvirt_dlopen -o ../kvmtune.new ./` + tuneTool + `
	mv "$2/kvmtune.new" "$2/kvmtune"
	rm -r "$2/source"
fi
cp --remove-destination "$2/kvmtune" "$3"`

// useReleaseTuning replaces a lab's tuneTool with that of the version which releaseProgram has built.
func (r *run) useReleaseTuning(ctx context.Context, bed *testbed.Bed) error {
	commit := r.Versions[released.name]
	if commit == againstSelf || exec.CommandContext(ctx, "git", "cat-file", "-e", commit+":"+tuneTool).Run() != nil {
		r.say("the release's guest gets the tuning of the current source")
		return nil
	}
	return lab.Kept(ctx, "bench-"+commit, func(dir string) error {
		cmd := exec.CommandContext(ctx, "sh", "-c", copyTuneTool, "sh", commit, dir, filepath.Join(bed.Out, "bin"))
		if text, err := cmd.CombinedOutput(); err != nil {
			return fmt.Errorf("build the tuning of %s: %w: %s", commit, err, text)
		}
		return nil
	})
}
