// Package hostnet manages the part of the host's network that guests use. It controls the taps of standbys, announces a
// guest that has arrived on this host, tests bridges, and detects guests that other hosts cannot reach. It does not
// depend on libvirt.
//
// Start with segment.go, which describes a bridge or one VLAN of it.
//
//	taps              taps.go, port*.go, replug.go, isolated.go
//	announcements     announce.go, ownership.go, address*.go, arp.go, multicast.go, nwfilter.go
//	bridges           link*.go, uplink*.go, openvswitch.go, spanningtree.go
//	testing a bridge  bridgecheck.go, probes.go, filters.go, testport.go
//	reachability      reach.go, tapmonitor.go, counter.go, blockedport.go
package hostnet
