// Package release names the release that the compatibility checks, the upgrade test and the benchmarks compare with.
package release

// Newest is the commit of the newest release. "Making a release" in CONTRIBUTING.md describes how to advance it.
const Newest = "7b00f26a434e3ddbb4021fd5035749e167a09a4e"
