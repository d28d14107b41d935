// Command hung reads the output of go test -json, and lists the tests that were still running when their package timed
// out, with the lines where they were waiting. go test prints the same information among the stacks of all goroutines,
// of which a lab test has hundreds.
package main

import (
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
)

const module = "github.com/hamgr/hamgr/"

func main() {
	f, err := os.Open(os.Args[1])
	if err != nil {
		fmt.Fprintln(os.Stderr, "hung:", err)
		os.Exit(1)
	}
	defer f.Close()
	fmt.Print(report(f))
}

// report describes the tests that hung. It returns "" if all packages finished in time.
func report(events io.Reader) string {
	output := map[string]string{}
	for d := json.NewDecoder(events); ; {
		var e struct{ Package, Output string }
		if d.Decode(&e) != nil { // The input has ended, or the run was interrupted.
			break
		}
		if strings.Contains(e.Output, timedOut) || output[e.Package] != "" {
			output[e.Package] += e.Output
		}
	}
	var all strings.Builder
	for _, name := range slices.Sorted(maps.Keys(output)) {
		fmt.Fprintf(&all, "%s was stopped: %s", strings.TrimPrefix(name, module), waits(output[name]))
	}
	return all.String()
}

const timedOut = "panic: test timed out after "

// frame matches a stack frame in this repository, such as "github.com/hamgr/hamgr/test/lab.Up(...)" followed by
// "\t/src/test/lab/lab.go:7 +0x1e".
var frame = regexp.MustCompile(`(?m)^` + regexp.QuoteMeta(module) + `([\w/-]+)\.(\S+)\(.*\n\t.*/(\S+:\d+)`)

// maxFrames is enough frames to show a test's own line, and the helpers that it has called.
const maxFrames = 6

// waits reduces the output of go test to the running tests and their stacks.
func waits(output string) string {
	running, stacks, _ := strings.Cut(output[strings.Index(output, timedOut)+len("panic: "):], "\n\n")
	var b strings.Builder
	fmt.Fprintln(&b, running)
	for _, one := range strings.Split(stacks, "\n\n") {
		state, stack, _ := strings.Cut(one, "\n")
		// The latter is waiting for a subtest.
		if !strings.Contains(stack, "\ntesting.tRunner(") || strings.HasPrefix(stack, "testing.(*T).Run(") {
			continue
		}
		_, state, _ = strings.Cut(state, "[")
		fmt.Fprintf(&b, "\tin %s at\n", strings.TrimSuffix(state, "]:"))
		found := frame.FindAllStringSubmatch(stack, -1)
		for _, f := range found[max(0, len(found)-maxFrames):] {
			fmt.Fprintf(&b, "\t\t%s/%s  %s\n", f[1], f[3], f[2])
		}
	}
	return b.String()
}
