// Package release names the release that the compatibility checks, the upgrade test and the benchmarks compare with.
package release

// Newest is the commit of the newest release. "Making a release" in CONTRIBUTING.md describes how to advance it.
const Newest = "87524ade40a5355bbbae2ea7a7ab16fc7f10f96b"
