// Package release names the release that the compatibility checks, the upgrade test and the benchmarks compare with.
package release

// Newest is the commit of the newest release. "Making a release" in CONTRIBUTING.md describes how to advance it.
const Newest = "e08ce2baf171ab145fb729b37f98d44a434a146d"
