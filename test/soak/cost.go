package main

import (
	"slices"
	"strings"
	"time"
)

// cost ranks jobs by the time that they take.
type cost int

const (
	local cost = iota
	inLab
	inSlowLab  // with Debian guests or user-mode kernels
	slowedDown // runs as if its guest had 128 GiB, or boots Debian repeatedly
	onEmulatedKVM
	wholeSuite // a benchmark, or a test that builds and installs the packages
)

// limit is the time after which a test counts as hung.
func (c cost) limit() time.Duration {
	switch c {
	case onEmulatedKVM, wholeSuite:
		return 3 * time.Hour
	case slowedDown:
		return time.Hour
	}
	return 30 * time.Minute
}

// kind gives the tests that may take hours their own share of a timed soak. One that hangs stays the stalest job, and
// would otherwise keep all ordinary tests from running, night after night.
func (c cost) kind() kind {
	if c >= onEmulatedKVM {
		return "long"
	}
	return "tests"
}

// slowTests declares the soak tests that cost more than an ordinary lab.
var slowTests = map[cost][]string{
	inSlowLab: {
		"TestAllOnKernelWithPlug", "TestBondLosesLink", "TestClockOfDebianGuest", "TestDeviceCosts",
		"TestDebianOutlivesDiskAndCable", "TestEachFaultOnKernels", "TestFailoverInAVLAN", "TestFirewallReplaced",
		"TestFirewalldReload", "TestGuestOnNFS", "TestLibvirtKnowsTheRestoredGuest", "TestLockedMemory",
		"TestGuestKeepsItsImageOnNFS", "TestGuestKeepsItsLogicalVolume",
		"TestMoveDiskToLogicalVolume", "TestMutantsOfThePlug", "TestNATReplaced", "TestNFSWithRootSquash",
		"TestOnADistributionsKernel", "TestStaleCopyHasFirmwareState",
		"TestStalledNFSUnderAForgottenCD", "TestStalledNFSUnderAnOverlay", "TestSwitchIsTold",
		"TestDebianOutlivesSwitchAndHost", "TestManagementSwitchWithESP", "TestManagementSwitchWithFirewalld",
		"TestTwinJobsInBufferMode", "TestTwinJobsInRestartMode", "TestTwinsFromInstallers",
		"TestUEFIRestarted", "TestUEFIVariablesAreCheckpointed", "TestUplinkOverABond", "TestVLANsOverABond",
	},
	slowedDown: {
		"TestDebianGuest", "TestDebianReturnsInBufferMode", "TestDebianReturnsInRestartMode", "TestPostgresRestarted",
		"TestDebianIsRevertedWithBIOS", "TestDebianIsRevertedWithUEFI", "TestSlowedGuest", "TestTunedDebian",
	},
	onEmulatedKVM: {
		"TestDisksStayInTheirPoolsWithAppArmor", "TestEncryptedWithAGuard", "TestGracePeriods",
		"TestGuestKeepsItsImageWithAppArmor", "TestHostWithKVMLosesPower", "TestMemoryBlocks",
		"TestTSCKeepsTimeWithoutAnAgent", "TestTunedGuestKeepsTime", "TestTunedGuestWithKVM", "TestWindowsHardware",
	},
}

// costOf returns the declared cost of a soak test, or the default for its package.
func costOf(name, pkg string) cost {
	for c, names := range slowTests {
		if slices.Contains(names, name) {
			return c
		}
	}
	if strings.HasPrefix(pkg, "./test/") {
		return inLab
	}
	return local
}
