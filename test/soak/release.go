package main

import (
	"context"
	"fmt"
	"hash/crc32"
	"math/rand/v2"
	"runtime"
	"slices"
	"strings"
)

// releaseList names the jobs of the release check, the most important first.
var releaseList = []string{
	"make test-versions ONLY=13-kvm",
	"TestDisk ./test/testbed on KVM",
	"TestQEMUKilled ./test/testbed on KVM",
	"TestAgentKilled ./test/testbed on KVM",
	"TestDrain ./test/testbed on KVM",
	"TestSharedDisk ./test/testbed on KVM",
	"TestCPUsAndQueues ./test/testbed on KVM",
	"TestDisksStayInTheirPoolsWithAppArmor ./test/testbed",
	"make test-walkthrough",
	"make test-versions ONLY=qemu-update",

	"TestDebianOutlivesSwitchAndHost ./test/testbed", // PostgreSQL in buffer mode
	"TestPostgresRestarted ./test/testbed",
	"TestDebianReturnsInBufferMode ./test/testbed",
	"TestDebianReturnsInRestartMode ./test/testbed",
	"TestWindowsHardware ./test/testbed",
	"TestUEFIVariablesAreCheckpointed ./test/testbed",
	"TestUEFIRestarted ./test/testbed",
	"TestOrdinaryGuest ./test/testbed",

	"TestTunedDebian ./test/testbed",
	"TestTunedGuestWithKVM ./test/testbed",
	"TestTunedGuestKeepsTime ./test/testbed",
	"TestSIPCallSurvivesPowerFailure ./test/testbed",
	"TestBGPSurvivesPowerFailure ./test/testbed",
	"TestBGPSurvivesDaemonRestarts ./test/testbed",
	"TestRouterPairKeepsItsAddresses ./test/testbed",
	"TestSMBUploadSurvivesPowerFailure ./test/testbed",

	"TestSiteStopsAndStarts ./test/testbed",
	"TestSiteWithWitnessShutsDown ./test/testbed",
	"TestSyncSurvivesEveryInterruption ./hamgr/agent/primary/diskmirror",
	"TestMoveSurvivesEveryInterruption ./hamgr/domain/image",
	"TestMergeSurvivesEveryInterruption ./hamgr/domain/image",
	"TestGuestOnNFS ./test/testbed",
	"TestGuestOnCeph ./test/testbed",
	"TestRackLosesPower ./test/testbed",
	"TestManagementSwitchWithESP ./test/testbed",

	"make chaos TWINS=1",
	"make lifecycle",
	"TestUpgradeKeepsAll ./test/testbed",
	"TestUpgradeIsRefusedBesideAnOldRelease ./test/testbed",

	"race",
	"fuzz",
}

// releaseOnlyJobs returns the jobs that an ordinary soak omits, because it runs their parts one by one.
func releaseOnlyJobs(ordinary []*job) []*job {
	var folders, fuzzers []string
	for _, j := range ordinary {
		switch j.kind {
		case "race":
			folders = append(folders, strings.TrimPrefix(j.name, "race "))
		case "fuzz":
			fuzzers = append(fuzzers, quoted(j.args(0))+" || status=1\n")
		}
	}

	race := raceTests(folders...)
	race.name, race.cost = "race", wholeSuite
	fuzz := &job{name: "fuzz", kind: "fuzz", cost: wholeSuite, verify: allPassed, args: func(uint32) []string {
		return []string{"sh", "-c", "status=0\n" + strings.Join(fuzzers, "") + "exit $status"}
	}}
	return []*job{race, fuzz, chaosWithTwins(runtime.NumCPU())}
}

// chaosWithTwins returns a campaign with as many guests as the cores can carry, up to one for each of its three hosts.
// An emulated guest, its replication and its twin need two cores. The record has the command, and so the number.
func chaosWithTwins(cores int) *job {
	variables := fmt.Sprintf("GUESTS=%d RUNS=10 ARGS=-writes=20", min(max(cores/2, 1), 3))
	j := campaign{target: "chaos TWINS=1", brief: variables}.job(brief)
	j.cost = slowedDown
	return j
}

// releaseJobs returns the jobs of releaseList in its order.
func releaseJobs(suite []*job) ([]*job, error) {
	var list []*job
	for _, name := range releaseList {
		i := slices.IndexFunc(suite, func(j *job) bool { return j.name == name })
		if i < 0 {
			return nil, fmt.Errorf("the release check lists the job %q, which does not exist", name)
		}
		list = append(list, suite[i])
	}
	return list, nil
}

// checkRelease runs the selected jobs once. It refuses a modified working tree, on which hours of results would not be
// recorded.
func (s *soak) checkRelease(ctx context.Context) error {
	if _, err := s.tree.commit(ctx); err != nil {
		return fmt.Errorf("the release check needs committed code: %w", err)
	}
	return s.once(ctx)
}

// seed returns the seed for a campaign. The release check uses one seed per release, so that its retry repeats a
// failure instead of drawing other faults.
func (s *soak) seed() uint32 {
	if s.release {
		return crc32.ChecksumIEEE([]byte(newestRelease))
	}
	return rand.Uint32()
}
