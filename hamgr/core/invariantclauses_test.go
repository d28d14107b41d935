package core

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/test/check"
)

// wantBroken takes examples in JSON, by a part of the name of the rule that they must break.
func wantBroken[T any](t *testing.T, rules []rule[*T], examples map[string][]string, base string) {
	t.Helper()
	for name, list := range examples {
		for _, fields := range list {
			var value T
			decoder := json.NewDecoder(strings.NewReader("{" + base + fields + "}"))
			decoder.DisallowUnknownFields()
			check.Must(t, decoder.Decode(&value))
			if got := brokenRules(rules, &value); !strings.Contains(fmt.Sprint(got), name) {
				t.Errorf("%s: got the broken rules %q, want one with %q", fields, got, name)
			}
		}
	}
}

func TestEachClauseOfAGuestRuleIsEnforced(t *testing.T) {
	const solo, lost = `"phase":"solo",`, `"phase":"lost",`
	wantBroken(t, guestRules, map[string][]string{
		"has a primary":           {`"primary":""`, `"generation":0`},
		"its own backup host":     {`"backup":"h1"`, `"pinned_backup":"h1"`},
		"a former primary is":     {`"former":"h3"`, lost + `"former":"h1"`},
		"a start is a cold start": {`"starting":true`, `"starting":true,"cold_start":true,"former":"h3"`},
		"a host to return to":     {`"provisional":true`, `"handed_over":true`},
		"with the previous ones":  {`"unflushed":{"host":"h1"}`, `"unflushed":{"host":"h1","previous":"h1"}`},
		"moving or degraded":      {solo + `"moving":true`, solo + `"degraded":"x"`},
		"a destination is":        {`"destination":"h1"`, lost + `"destination":"h3"`, `"destination":"h3","moving":true`},
		"terms of a handover":     {`"live_only":true`, `"rescue":true`},
		"between two handovers":   {solo + `"needs_reboot":"x"`, `"moving":true,"needs_reboot":"x"`},
		"no resync source":        {`"keeper":"h3"`, lost + `"moved_from":"h3"`},
		"has diverged":            {`"diverged":["h1"]`, `"diverged":["h2"]`},
		"waits for another mode":  {`"wanted_mode":"buffer"`, solo + `"wanted_mode":"checkpoint"`},
		"to or from restart mode": {`"wanted_mode":"restart"`, `"mode":"restart","wanted_mode":"buffer"`},
		"on a third host": {
			`"seed":{"ready":true}`, `"seed":{"host":"h1"}`, `"seed":{"host":"h2"}`, solo + `"seed":{"host":"h3"}`,
		},
	}, `"phase":"protected","mode":"buffer","primary":"h1","backup":"h2","generation":1,`)
}

func TestEachClauseOfAClusterRuleIsEnforced(t *testing.T) {
	ended := `"g":{}`
	for i := range endedKept {
		ended += fmt.Sprintf(`,"g%d":{}`, i)
	}
	wantBroken(t, clusterRules, map[string][]string{
		"marked and drained": {
			`"nodes":{"h1":{"reported":true,"drained":true}}`,
			`"nodes":{"h1":{"reported":true}},"reports":[{"host":"h1","drains":true}]`,
		},
		"are bounded": {`"ended":{` + ended + `}`, `"reports":[{}` + strings.Repeat(",{}", reportsKept) + `]`},
	}, "")
}
