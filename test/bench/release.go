package main

import (
	"context"
	"flag"

	"github.com/hamgr/hamgr/test/internal/release"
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
