// Package switches programs network switches to send a scale group's new flows directly to the host of the member
// that serves them. Without a switch, all frames go to the front member, the one that answers ARP for the group
// (Heard in the code), and its host forwards them (package steer).
//
//	switches.go     the Switch interface and its configuration
//	all.go          treats several switches as one
//	rules.go        computes a group's rules from its slots
//	openvswitch.go  the driver for Open vSwitch, which uses ovs-ofctl
//	ovsflows.go     converts rules to its flows
//	ovsdump.go      reads its flows back as rules
//
// A switch does not track flows, so after the slots change it sends existing flows to the wrong member. The filters on
// the members' taps correct that. This package starts no goroutines.
package switches
