// Package integration tests the packages of hamgr/domain together against a real libvirtd. The tests are in one package
// so that they can share one lab host.
package integration
