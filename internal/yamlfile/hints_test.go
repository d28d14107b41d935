package yamlfile

import (
	"fmt"
	"reflect"
	"testing"
	"time"
)

type sections struct {
	Port      int
	Rate      int
	Address   Line[string]
	Heartbeat struct{ Timeout, Grace, Ports time.Duration }
	Alarms    []struct{ Timeout time.Duration }
	Managers  map[string]string
	Guests    map[string]*struct {
		Mode  string
		After []string
	}
	Routes map[string][]struct{ Via string }
}

func TestErrorsSayHowToCorrectTheFile(t *testing.T) {
	for text, want := range map[string]string{
		"heartbeat:\ntimeout: 1s":              "line 2: there is no key timeout at this level; indent it below heartbeat",
		"heartbeat:\nports: 1s":                "line 2: there is no key ports at this level; indent it below heartbeat",
		"alarms:\n- {}\ntimeout: 1s":           "line 3: there is no key timeout at this level; indent it below alarms",
		"guests:\n  a:\nmode: restart":         "line 3: there is no key mode at this level; indent it below guests",
		"port: 1\ntimeout: 1s":                 "line 2: there is no key timeout at this level, only below alarms or heartbeat",
		"ports: 1":                             "line 1: there is no key ports; do you mean port?",
		"value: 1":                             "line 1: there is no key value",
		"managers:\nh1: 10.0.0.1":              "line 2: there is no key h1; if it belongs to managers, indent it",
		"managers:\n  h1: a\nh2: b":            "line 3: there is no key h2; if it belongs to managers, indent it",
		"managers: {h1: a}\nh2: b":             "line 2: there is no key h2",
		"heartbeat:\nh2: b":                    "line 2: there is no key h2",
		"guests:\n  web1:\n  mode: restart":    "line 3: mode is an option, not an entry of guests; indent it below web1",
		"guests:\n  web1:\n  after: [db1]":     "line 3: after is an option, not an entry of guests; indent it below web1",
		"guests:\n  mode: restart":             "line 2: mode is an option, not an entry of guests; indent it below the name of an entry",
		"guests:\n  web1: restart":             "line 2: web1 must contain keys with values, not a single value",
		"guests:\n  mode:\n  after: {mode: x}": "<nil>",
		"routes:\n  via: [{via: x}]":           "<nil>",
		"heartbeat: {grace: 500}":              "line 1: `500` is not a time; add a unit, as in 500ms or 500s",
		"heartbeat: {grace: soon}":             "line 1: `soon` is not a time such as 500ms, 30s or 12h",
	} {
		if got := fmt.Sprint(Decode([]byte(text), new(sections))); got != want {
			t.Errorf("%q: got %s, want %s", text, got, want)
		}
	}
}

func TestDotThatMaySeparateThousandsGetsAWarning(t *testing.T) {
	for value, want := range map[string][]Warning{
		"12.000": {{Line: 2, Text: "rate: 12.000 means 12, because the dot is a decimal point", Advice: "write 12 or 12000"}},
		"12":     nil, "12.0": nil, "12.0000": nil, "0012.000": nil,
	} {
		var file sections
		got, err := DecodeWithWarnings([]byte("\nrate: "+value), &file)
		if err != nil || file.Rate != 12 || !reflect.DeepEqual(got, want) {
			t.Errorf("%s: got %d, %+v and %v, want 12 and %+v", value, file.Rate, got, err, want)
		}
	}
}
