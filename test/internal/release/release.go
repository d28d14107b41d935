// Package release names the release that the compatibility checks, the upgrade test and the benchmarks compare with.
package release

// Newest is the commit of the newest release. "Making a release" in CONTRIBUTING.md describes how to advance it.
const Newest = "4bbc3f4f883cae08bb6fa6ec615f41b00c2b5719"
