package guestfile

import (
	"cmp"
	"fmt"
	"time"

	"github.com/hamgr/hamgr/internal/yamlfile"
)

// warnings returns the options in the file's text that are valid, but probably do not mean what their author thinks.
func (f File) warnings(text []byte) (list []string) {
	var written struct {
		Guests map[string]map[string]any `yaml:"guests"`
	}
	_ = yamlfile.Decode(text, &written) // The text has already been decoded as a File.
	lines := yamlfile.Lines(text)
	for _, name := range f.names() {
		warn := func(key, problem string) {
			line := cmp.Or(lines["guests."+name+"."+key], lines["guests."+name]) // An alias has no keys of its own.
			list = append(list, fmt.Sprintf("line %d: %.80q: %s: %s", line, name, key, problem))
		}
		warnOfZero := func(key string, zero bool, advice string) {
			if zero && written.Guests[name][key] != nil {
				warn(key, "0 is ignored, and the default applies; "+advice)
			}
		}
		const remove = "remove it, or set a positive value"
		o := f.Guests[name]
		warnOfZero("max_restarts", o.MaxRestarts == 0, "to prevent resets, use on_failure: alarm")
		warnOfZero("max_pause", o.MaxPause == 0, remove)
		warnOfZero("probe_failures", o.ProbeFailures == 0, remove)
		for _, d := range []struct {
			key             string
			value, tooLarge time.Duration
		}{
			{"after_timeout", o.AfterTimeout, 3 * time.Hour}, {"restart_after", o.RestartAfter, 3 * time.Hour},
			{"probe_interval", o.ProbeInterval, time.Hour}, {"probe_timeout", o.ProbeTimeout, time.Hour},
			{"epoch", o.Epoch, 10 * time.Second},
		} {
			warnOfZero(d.key, d.value == 0, remove)
			if d.value > d.tooLarge {
				warn(d.key, d.value.String()+" is unusually long; check the unit (m is minutes, ms is milliseconds)")
			}
		}
	}
	return list
}
