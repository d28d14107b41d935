package main

import (
	"fmt"
	"strings"
)

// campaign is a target of the Makefile that takes a seed. Its size is not part of the job's name, so that both sizes
// share one line of the record.
type campaign struct{ target, brief, thorough string }

// partFaults are the faults in which one part of a host fails.
const partFaults = "disk-dies-repaired,disk-dies-replaced,state-disk-dies,cable-breaks,port-silent,cable-flaps," +
	"switch-reboots"

// lightLoad gives a guest the same write rate as its twin.
const lightLoad = "FAILURES=1 GUESTS=1 ARGS=-writes=10"

// crowded leaves out the twins, because three emulated guests already saturate two cores.
const crowded = "RUNS=10 TWINS=0 ARGS=-writes=20"

var campaigns = []campaign{
	{"sim", "SEEDS=1000", "SEEDS=50000"},
	{"chaos", "RUNS=2 FAILURES=1", "RUNS=10 FAILURES=1"},
	{"chaos GUESTS=3", crowded, crowded},
	{"chaos HOSTS=uml", "RUNS=1 FAILURES=1", "RUNS=5 FAILURES=1"},
	{"chaos LARGE=1", "RUNS=1 FAILURES=1", "RUNS=3 FAILURES=1"},
	{"chaos FAULTS=pool-frozen,pool-full,pool-unmounted,power-off", "RUNS=2 FAILURES=1", "RUNS=5 FAILURES=1"},
	{"chaos FAULTS=" + partFaults, "RUNS=2 FAILURES=1", "RUNS=10 FAILURES=1"},
	{"chaos FAULTS=transient", "RUNS=1 " + lightLoad, "RUNS=8 " + lightLoad},
	{"chaos SETUP=restart", "RUNS=1 " + lightLoad, "RUNS=8 " + lightLoad},
	{"chaos SETUP=unmigratable", "RUNS=1 " + lightLoad, "RUNS=8 " + lightLoad},
	{"chaos SETUP=restart,full", "RUNS=1 " + lightLoad, "RUNS=8 " + lightLoad},
	{"chaos SETUP=witness", "RUNS=1 " + lightLoad, "RUNS=8 " + lightLoad},
	{"lifecycle", "STEPS=10", "STEPS=60"},
	{"lifecycle LARGE=1", "STEPS=2", "STEPS=8"},
}

// platforms are the targets of make test-versions.
var platforms = []string{"12", "13", "13-backports", "testing", "qemu-update", "12-kvm", "13-kvm"}

// benchmarks are the sections of test/bench.
var benchmarks = []string{
	"site",
	"overhead", "sustained", "large", "failover", "upload", "hosts", "scale", "annex",
	"backup", "incremental", "snapshot", "drain", "disk", "jobs",
}

// makeJobs returns the jobs that run a target of the Makefile.
func makeJobs(s size) []*job {
	var list []*job
	for _, c := range campaigns {
		list = append(list, c.job(s))
	}

	// These targets all build the packages in the same directory.
	list = append(list, makeJob("test-install", "install", "package"), makeJob("test-reboot", "reboot", "package"),
		makeJob("test-walkthrough", "walkthrough", "package"))
	for _, name := range platforms {
		list = append(list, makeJob("test-versions ONLY="+name, "versions/"+name, "package"))
	}

	for _, name := range benchmarks {
		list = append(list, makeJob("bench ONLY="+name, "bench/"+name, "bench"))
	}
	return list
}

func makeJob(target, results, lock string) *job {
	args := func(uint32) []string { return strings.Fields("make -s " + target) }
	return &job{
		name: "make " + target, kind: wholeSuite.kind(), cost: wholeSuite, args: args, results: results, lock: lock,
	}
}

func (c campaign) job(s size) *job {
	variables := c.thorough
	if s.brief {
		variables = c.brief
	}
	program, _, _ := strings.Cut(c.target, " ")
	args := func(seed uint32) []string {
		return strings.Fields(fmt.Sprintf("make -s %s %s SEED=%d", c.target, variables, seed))
	}
	return &job{
		name: "make " + c.target, kind: "campaign", cost: inSlowLab, args: args, results: program, lock: program,
	}
}
