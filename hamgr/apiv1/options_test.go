package apiv1

import (
	"encoding/json"
	"testing"

	"github.com/hamgr/hamgr/hamgr/core"
)

func TestChangeRequestsOfOptions(t *testing.T) {
	probe := &ProbeRequest{URL: "agent"}
	for flag, c := range map[string]struct {
		request    ProtectRequest
		policy     core.Order // has the option, if a protect request cannot reset it
		set, reset string
	}{
		"mode": {ProtectRequest{Mode: core.Checkpoint}, core.Order{Mode: core.Checkpoint},
			`{"mode":"checkpoint"}`, `{"mode":"buffer"}`},
		"on-loss": {ProtectRequest{OnLoss: core.OnLossRestart}, core.Order{Mode: core.Buffer, OnLoss: core.OnLossRestart},
			`{"on_loss":"restart"}`, `{"on_loss":"stop"}`},
		"prefer": {ProtectRequest{Prefer: "h2"}, core.Order{Mode: core.Buffer, Prefer: "h2"},
			`{"prefer":"h2"}`, `{"prefer":""}`},
		"anti-affinity": {ProtectRequest{AntiAffinity: "web"}, core.Order{Mode: core.Buffer, AntiAffinity: "web"},
			`{"anti_affinity":"web"}`, `{"anti_affinity":""}`},
		"after": {ProtectRequest{After: []string{"db1"}}, core.Order{Mode: core.Buffer, After: []string{"db1"}},
			`{"after":["db1"]}`, `{"after":[]}`},
		"unbuffered": {ProtectRequest{Unbuffered: []string{"bfd"}}, core.Order{Mode: core.Buffer, Unbuffered: []string{"bfd"}},
			`{"unbuffered":["bfd"]}`, `{"unbuffered":[]}`},
		"accept": {ProtectRequest{Accept: []string{"clock"}}, core.Order{Mode: core.Buffer, Accept: []string{"clock"}},
			`{"accept":["clock"]}`, `{"accept":[]}`},
		"probe": {ProtectRequest{Probe: probe}, core.Order{Mode: core.Buffer, Probe: core.Probe{URL: "agent"}},
			`{"probe":{"url":"agent"}}`, `{"probe":{"url":""}}`},
		"after-timeout": {request: ProtectRequest{AfterTimeoutMS: 2000},
			set: `{"after_timeout_ms":2000}`, reset: `{"after_timeout_ms":300000}`},
		"epoch": {request: ProtectRequest{EpochMS: 40, Probe: probe},
			set: `{"epoch_ms":40,"probe":{"url":"agent"}}`, reset: `{"max_pause_percent":50}`},
		"max-pause": {request: ProtectRequest{MaxPause: 20},
			set: `{"max_pause_percent":20}`, reset: `{"max_pause_percent":50}`},
		"backup": {request: ProtectRequest{Backup: "h2"}, set: `{}`, reset: `{}`},
	} {
		t.Run(flag, func(t *testing.T) {
			given := SelectOptions(func(o Option) bool { return o.Flag() == flag })
			defaults := ProtectRequest{Mode: core.Buffer, OnLoss: core.OnLossStop}
			want := func(change ChangeRequest, want string) {
				t.Helper()
				if got, _ := json.Marshal(change); string(got) != want {
					t.Errorf("got %s, want %s", got, want)
				}
			}
			want(c.request.Change(given), c.set)
			want(c.request.Change(SelectOptions(c.request.Sets)), c.set)
			want(ProtectRequest{}.Change(given), c.reset)
			want(defaults.Change(SelectOptions(defaults.Sets)), `{}`)

			with, without := core.Protection{Order: c.policy}, core.Protection{Order: core.Order{Mode: core.Buffer}}
			if got, want := defaults.Resets(with, given), c.policy.Mode != ""; got != want {
				t.Errorf("resetting needs a change request: got %v, want %v", got, want)
			}
			if c.request.Resets(with, given) || defaults.Resets(without, given) {
				t.Error("a request that keeps the value counts as a reset")
			}
		})
	}
}

func TestConflictsWithFixedOptions(t *testing.T) {
	for name, c := range map[string]struct {
		request ProtectRequest
		policy  core.Order
		want    bool
	}{
		"nothing is given":           {ProtectRequest{}, core.Order{Pinned: "h2", Input: true, CopyShared: true}, false},
		"the same backup host":       {ProtectRequest{Backup: "h2"}, core.Order{Pinned: "h2"}, false},
		"the hosts have swapped":     {ProtectRequest{Backup: "h1"}, core.Order{Pinned: "h2"}, false},
		"another backup host":        {ProtectRequest{Backup: "h3"}, core.Order{Pinned: "h2"}, true},
		"no backup host was pinned":  {ProtectRequest{Backup: "h1"}, core.Order{}, true},
		"the same input":             {ProtectRequest{Input: new(true)}, core.Order{Input: true}, false},
		"input is turned off":        {ProtectRequest{Input: new(false)}, core.Order{Input: true}, true},
		"shared disks stay copied":   {ProtectRequest{CopyShared: true}, core.Order{CopyShared: true}, false},
		"overlays stay":              {ProtectRequest{Overlay: true}, core.Order{}, false},
		"overlays replace copies":    {ProtectRequest{Overlay: true}, core.Order{CopyShared: true}, true},
		"shared disks become copied": {ProtectRequest{CopyShared: true}, core.Order{}, true},
	} {
		if got := c.request.Conflicts(core.Protection{Order: c.policy, Owner: core.Owner{Primary: "h1"}}); got != c.want {
			t.Errorf("%s: got %v, want %v", name, got, c.want)
		}
	}
}

func TestOptionKeys(t *testing.T) {
	if keys := OptionKeys(nil); keys == nil || len(keys) > 0 {
		t.Errorf("got %#v, want an empty list that is not nil", keys)
	}
	if keys := OptionKeys(AllOptions()); len(keys) != len(options) || keys[1] != options[1].Key {
		t.Errorf("got %q, want the key of each option", keys)
	}
}
