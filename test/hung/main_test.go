package main

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/test/check"
)

const dump = `panic: test timed out after 5s
	running tests:
		TestHangs (5s)
		TestHangs/inner (5s)

goroutine 1 [chan receive]:
testing.(*T).Run(0x35dcd8752008, {0x5df124?, 0x0?}, 0x5ed5a0)
	/usr/local/go/src/testing/testing.go:2109 +0x4e5
testing.tRunner(0x35dcd8752008, 0x35dcd8743c58)
	/usr/local/go/src/testing/testing.go:2036 +0xea

goroutine 6 [chan send, 4 minutes]:
github.com/hamgr/hamgr/test/traffic.(*Talk).Stop(0x35dcd8752008)
	/src/test/traffic/traffic.go:8 +0x1e
github.com/hamgr/hamgr/test/traffic.TestHangs.func1(0x35dcd8752488)
	/src/test/traffic/hang_test.go:8 +0x58
testing.tRunner(0x35dcd8752488, 0x5ed690)
	/usr/local/go/src/testing/testing.go:2036 +0xea
created by testing.(*T).Run in goroutine 5
	/usr/local/go/src/testing/testing.go:2101 +0x4c5

goroutine 7 [select]:
github.com/hamgr/hamgr/test/traffic.Serve(0x35dcd8752008)
	/src/test/traffic/traffic.go:99 +0x1e
`

const want = `test/traffic was stopped: test timed out after 5s
	running tests:
		TestHangs (5s)
		TestHangs/inner (5s)
	in chan send, 4 minutes at
		test/traffic/traffic.go:8  (*Talk).Stop
		test/traffic/hang_test.go:8  TestHangs.func1
`

// TestReport checks that the report shows only the goroutines of tests, without those that wait for a subtest.
func TestReport(t *testing.T) {
	var events strings.Builder
	say := func(name, text string) {
		for line := range strings.Lines(text) {
			check.Must(t, json.NewEncoder(&events).Encode(map[string]string{"Action": "output",
				"Package": module + name, "Output": line}))
		}
	}
	say("test/traffic", "=== RUN   TestHangs\n")
	say("test/lab", "ok\n")
	if got := report(strings.NewReader(events.String())); got != "" {
		t.Errorf("got the report %q although nothing hung, want none", got)
	}
	say("test/traffic", dump)
	if got := report(strings.NewReader(events.String())); got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
}
