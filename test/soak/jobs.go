package main

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"
)

// job is something to run again and again.
type job struct {
	name string
	kind kind
	// args is the command for a seed. The same command replays a failure.
	args func(seed uint32) []string
	cost cost
	// verify, if set, checks the output of a command that has succeeded.
	verify func(output []byte) error
	// results, if set, is the directory below out in which the job leaves its logs.
	results string
	// lock, if set, is shared by jobs that write to the same files and must not run at once.
	lock string

	runs, failures int
	time           time.Duration
}

// kind is what jobs have in common. The time is divided among the kinds by their shares.
type kind string

var shares = map[kind]int{"tests": 6, "long": 4, "campaign": 4, "fuzz": 1, "race": 1}

const tags = "-tags=libvirt_dlopen"

// size limits the jobs that have no natural end.
type size struct {
	brief    bool
	fuzzTime string
	flags    map[string][]string // by the name of a test
}

// A timed soak searches for rare faults, whereas a single pass only shows that each job works.
var (
	thorough = size{fuzzTime: "1m"}
	brief    = size{brief: true, fuzzTime: "2000x", flags: map[string][]string{"TestAtRandom": {"-steps=25"}}}
)

// onKVM lists the tests of test/testbed that also run on hosts with KVM.
var onKVM = []string{
	"TestDisk", "TestSharedDisk", "TestDrain", "TestQEMUKilled", "TestAgentKilled", "TestCPUsAndQueues",
}

// raced are the folders whose tests run under the race detector, but for those that make labs.
var raced = []string{"bufferqdisc", "cmd", "detector", "hamgr", "internal", "qmp", "storage"}

var soakTag = regexp.MustCompile(`(?m)^//go:build.*[ (]soak\b`)

// jobs finds all of them in the source tree at root.
func jobs(root string, s size) (list []*job, err error) {
	list = makeJobs(s)
	// make test accepts that this test is skipped on a machine without KVM, so only the record shows that it has run.
	list = append(list, soakTest("TestRealCPU", "./test/testbed", inLab))
	for _, name := range onKVM {
		list = append(list, kvmTest(name))
	}
	// Packages that need no further race job. All integration tests run in a lab.
	tested := map[string]bool{"./hamgr/domain/integration": true}
	err = filepath.WalkDir(root, func(path string, d fs.DirEntry, err error) error {
		if filepath.Base(path) == "testdata" || path == filepath.Join(root, "out") {
			return fs.SkipDir
		}
		if err != nil || d.IsDir() || !strings.HasSuffix(path, "_test.go") {
			return err
		}
		text, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		dir, err := filepath.Rel(root, filepath.Dir(path))
		if err != nil {
			return err
		}
		pkg := "./" + filepath.ToSlash(dir)
		if top, _, _ := strings.Cut(dir, "/"); slices.Contains(raced, top) && !tested[pkg] {
			tested[pkg] = true
			list = append(list, raceTests(pkg))
		}
		list = append(list, jobsInFile(pkg, string(text), s)...)
		return nil
	})
	return list, err
}

func jobsInFile(pkg, source string, s size) (list []*job) {
	tagged := soakTag.MatchString(source)
	if !tagged && !strings.Contains(source, "func Fuzz") {
		return nil
	}
	file, _ := parser.ParseFile(token.NewFileSet(), "", source, 0) // The jobs report any syntax error.
	for _, declaration := range file.Decls {
		f, ok := declaration.(*ast.FuncDecl)
		if !ok || f.Recv != nil {
			continue
		}
		switch name := f.Name.Name; {
		case strings.HasPrefix(name, "Fuzz"):
			list = append(list, goTest("fuzz", name+" "+pkg,
				tags, "-run=^$", "-fuzz=^"+name+"$", "-fuzztime="+s.fuzzTime, pkg))
		case tagged && strings.HasPrefix(name, "Test") && name != "TestMain":
			list = append(list, soakTest(name, pkg, costOf(name, pkg), s.flags[name]...))
		}
	}
	return list
}

// soakTest keeps the package's test binary, so that the go command links it only when the source has changed.
func soakTest(name, pkg string, c cost, flags ...string) *job {
	args := []string{
		tags + ",soak", "-o=out/bin/tests/" + fileName(pkg) + ".test",
		"-count=1", "-timeout=" + c.limit().String(), "-run=^" + name + "$", pkg,
	}
	j := goTest(c.kind(), name+" "+pkg, slices.Concat(args, flags)...)
	j.cost = c
	return j
}

func kvmTest(name string) *job {
	j := soakTest(name, "./test/testbed", onEmulatedKVM)
	args := j.args
	j.name += " on KVM"
	j.args = func(seed uint32) []string { return append([]string{"env", "HAMGR_TEST_HOSTS=kvm"}, args(seed)...) }
	return j
}

// raceTests tolerates skipped tests, because -short is meant to skip those that start a lab.
func raceTests(packages ...string) *job {
	args := append([]string{tags, "-race", "-short", "-count=1", "-timeout=15m"}, packages...)
	j := goTest("race", "race "+strings.Join(packages, " "), args...)
	j.verify = somePassed
	return j
}

func goTest(k kind, name string, args ...string) *job {
	return &job{name: name, kind: k, verify: allPassed, args: func(uint32) []string {
		return append([]string{"go", "test", "-v", "-vet=off"}, args...)
	}}
}

var punctuation = regexp.MustCompile(`\W+`)

func fileName(name string) string { return strings.Trim(punctuation.ReplaceAllString(name, "-"), "-") }
