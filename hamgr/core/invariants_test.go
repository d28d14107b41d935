package core

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/test/check"
)

// Each example overwrites some fields of a cluster in which g1 is protected on h1 and h2.
func TestEachRuleRejectsAnIllegalState(t *testing.T) {
	const solo, off, lost = `"phase":"solo","backup":"",`, `"phase":"off","backup":"",`, `"phase":"lost","backup":"",`
	guests := []string{
		`"generation":0`, `"phase":"asleep"`, `"backup":""`, `"backup":"h1"`, `"pinned_backup":"h3"`,
		`"output_fenced":false`, off + `"output_fenced":true`, `"former":"h3"`, lost + `"former":"h1"`,
		`"cold_start":true`, `"starting":true`, `"not_started":true`, `"stopped":true`, `"booted":true`,
		lost + `"ready_in":"x"`, `"starts":1`, lost + `"provisional":true`, `"unflushed":{"host":"h1"}`,
		`"unflushed":{"host":"h2","previous":"h1"}`, solo + `"moving":true`, `"destination":"h1"`, `"live_only":true`,
		`"move":{"limited":true}`, `"moving":true,"needs_reboot":"x"`, `"seed":{"host":"h2"}`,
		`"seed":{"host":"h3","ready":true,"problem":"x"}`, `"keeper":"h3"`, `"spare":{"node":"h3"}`,
		solo + `"spare":{"complete":true}`, solo + `"spare":{"not_booted":"x"}`, `"diverged":["h2"]`, `"chosen":"h3"`,
		solo + `"bypass":{"closing":7}`, `"unbuffered":["bfd"],"bypass":{"closing":7}`,
		`"wanted_mode":"buffer"`, `"wanted_mode":"restart"`, `"power":{"done":true,"abandoned":"x"}`,
		off + `"output_fenced":false,"power":{"time":"2020-01-01T00:00:00Z"}`, `"domain":"g2"`, `"on_loss":"restart"`,
		`"former_paused":true`, `"unfinished":"h3"`, `"transfer":{"host":"h3"}`,
		off + `"output_fenced":false,"transfer":{"host":"h3","requested":true}`, `"image_hosts":[{"name":"h1"},{"name":"h1"}]`,
		`"failback":{"started":true}`, `"missing_image":"/a"`,
	}
	clusters := []string{
		`"nodes":{"h1":{"reported":true},"h2":{"reported":true}}`, `"parts":{"h9":[]}`,
		`"events":[{}` + strings.Repeat(",{}", eventsKept) + `]`,
	}

	var broken string
	wantIllegal := func(guest, cluster string) {
		c := newTimelineCluster(t, Buffer)
		check.Must(t, c.CheckInvariants())
		p := c.guest()
		check.Must(t, json.Unmarshal([]byte("{"+guest+"}"), &p))
		check.Must(t, json.Unmarshal([]byte("{"+cluster+"}"), &c.State))
		c.Protections["g1"] = p
		err := c.CheckInvariants()
		if err == nil {
			t.Fatalf("got no error for %s%s", guest, cluster)
		}
		broken += err.Error()
	}
	for _, fields := range guests {
		wantIllegal(fields, "")
	}
	for _, fields := range clusters {
		wantIllegal("", fields)
	}
	wantAllNamed(t, guestRules, broken)
	wantAllNamed(t, clusterRules, broken)
}

func wantAllNamed[T any](t *testing.T, rules []rule[T], errors string) {
	t.Helper()
	for _, r := range rules {
		if !strings.Contains(errors, r.name) {
			t.Errorf("no example breaks the rule %q", r.name)
		}
	}
}
