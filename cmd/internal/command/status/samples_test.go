package status

import (
	"flag"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/test/check"
)

var update = flag.Bool("update", false, "rewrite the samples in the manual")

var (
	consoleBlock = regexp.MustCompile("(?s)```console\n.*?```\n")
	// changing matches what differs between runs: times, and the seconds of durations.
	changing = regexp.MustCompile(`\d{4}-\d\d-\d\d \d\d:\d\d:\d\d(\.\d+ \S+)?|\d+m\d+s`)
)

// TestSamplesAreCurrent runs the commands in the console blocks of status.md, and compares their output. The hosts h4
// and h5 have failed in the blocks that follow the heading "During an outage".
func TestSamplesAreCurrent(t *testing.T) {
	const path = "../../../../docs/status.md"
	old, err := os.ReadFile(path)
	check.Must(t, err)
	const heading = "# During an outage\n"
	healthy, outage, _ := strings.Cut(string(old), heading)

	// A request between the hosts can time out on a busy machine, so only a repeated difference counts.
	var page string
	current := false
	for attempt := 0; attempt < 5 && !current; attempt++ {
		page = fillSamples(t, healthy) + heading + fillSamples(t, outage, "h4", "h5")
		current = changing.ReplaceAllString(page, "") == changing.ReplaceAllString(string(old), "")
	}
	switch {
	case current:
	case *update:
		check.Must(t, os.WriteFile(path, []byte(page), 0o600))
	default:
		t.Errorf("docs/status.md is out of date; run make reference. The commands now print:\n%s",
			strings.Join(consoleBlock.FindAllString(page, -1), ""))
	}
}

// fillSamples replaces the output in each console block of a text.
func fillSamples(t *testing.T, text string, dead ...string) string {
	url := startSampleCluster(t, dead)
	return consoleBlock.ReplaceAllStringFunc(text, func(block string) string {
		filled := "```console\n"
		for line := range strings.Lines(block) {
			if args, isCommand := strings.CutPrefix(line, "$ hamgr "); isCommand {
				filled += line + onScreen(t, 100, url, args)
			}
		}
		return filled + "```\n"
	})
}
