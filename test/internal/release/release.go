// Package release names the release that the compatibility checks, the upgrade test and the benchmarks compare with.
package release

// Newest is the commit of the newest release. "Making a release" in CONTRIBUTING.md describes how to advance it.
const Newest = "861cde258380954f5ef2f9ee6d8574ed5d54bb87"
