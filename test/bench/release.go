package main

import (
	"context"
	"flag"

	"github.com/hamgr/hamgr/test/internal/release"
	"github.com/hamgr/hamgr/test/testbed"
)

var against = flag.String("against", release.Newest, "the commit of the release to compare with")

// release returns the release to compare with, and names it in the report.
func (r *run) release(ctx context.Context) (testbed.Release, error) {
	return r.build(ctx, released.name, *against)
}

// build returns the hamgr of a commit, and lists it in the report under the given name.
func (r *run) build(ctx context.Context, name, commit string) (testbed.Release, error) {
	built, err := testbed.BuildCommit(ctx, commit)
	r.Versions[name] = built.Commit
	return built, err
}
