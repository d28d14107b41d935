package main

import (
	"regexp"
	"strings"
)

const (
	inLab = "make test: the package's TestInLab runs them on a test host"
	onUML = "make soak: the package's TestOnADistributionsKernel runs them on Debian's kernel"
)

// allowed lists the skips that make test accepts. Do not add a test that runs nowhere.
var allowed = []rule{
	{"hamgr/domain/integration", "TestLibvirt.*", "TestInLab runs it", inLab},
	{"qmp/colo", "TestReal.*", "runs inside the lab: TestInLab", inLab},
	{"qmp/migration", "TestMoves|TestStays|TestBlocked", "TestInLab runs it", inLab},
	{"detector", "TestThreadedChild", "runs only as a child process", "make test: TestThreadExitRevealsKill starts it"},

	{"bufferqdisc", ".*", "this kernel does not support the plug qdisc",
		"make soak: TestAllOnKernelWithPlug runs them on Debian's kernel"},
	{"bufferqdisc/input", "TestEncrypted", "this kernel has no ESP", onUML},

	// These tests need kernel features that some development machines lack.
	{"bufferqdisc", "TestSomethingInTheWay/.*", "not supported", "make test on Linux 6.6 or later"},
	{"detector", "TestThreadExitRevealsKill/.*", "no pidfds for threads", "make test on Linux 6.9 or later"},
	{"hamgr/domain/hostnet", "TestFilters|TestPackets", "no br_netfilter", "make test after modprobe br_netfilter"},
	{"hamgr/transport", "TestNearPeerGetsSlowStartBack", "to choose bbr", "make test on a kernel with tcp_bbr"},
	{"storage", "TestSubvolumesShareTheirSpace", "this kernel has no Btrfs", "make test on a kernel with Btrfs"},
	{"internal/qos", "TestSet/.*::1.*", "this machine lacks the address", "make test on a machine with IPv6"},
	{"test/testbed", "TestRealCPU", "this machine has no usable KVM", "make test on a machine with /dev/kvm"},
	{"cmd/internal/dashboard", "TestRestrictLocalUsers/.*", "listen tcp", "make test on a machine with IPv6"},

	// Ubuntu has no package of Chromium. On Debian, make test installs it or fails.
	{"cmd/internal/dashboard", ".*", "there is no Chromium", "make test on Debian"},
}

// A rule allows some tests to be skipped for one reason.
type rule struct {
	pkg    string
	tests  string // a regular expression for the whole name
	reason string // a part of the message that the test passes to Skip
	runsIn string // where the tests do run
}

func (r rule) allows(pkg, test, output string) bool {
	named := regexp.MustCompile("^(" + r.tests + ")$").MatchString(test)
	return r.pkg == pkg && named && strings.Contains(output, r.reason)
}
