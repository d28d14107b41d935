// Package hostnet manages the part of the host's network that guests use. It controls the taps of standbys, announces a
// guest that has arrived on this host, tests bridges, and detects guests that other hosts cannot reach. It does not
// depend on libvirt.
package hostnet
