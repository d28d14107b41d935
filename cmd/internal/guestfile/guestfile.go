// Package guestfile reads and writes the file of hamgr apply, which lists guests and their options, and compares it
// with the current protection policies. It starts no goroutines and sends no requests.
package guestfile

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"maps"
	"reflect"
	"slices"
	"strings"
	"time"
	"unicode"

	"gopkg.in/yaml.v3"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/shell"
	"github.com/hamgr/hamgr/internal/yamlfile"
)

// File is the content of the file: the options of each guest, by name.
type File struct {
	Guests map[string]Options `yaml:"guests"`
}

// Options correspond to the flags of hamgr protect. An omitted option has its default value.
type Options struct {
	Mode          core.Mode       `yaml:"mode,omitempty"`
	Backup        string          `yaml:"backup,omitempty"`
	Prefer        string          `yaml:"prefer,omitempty"`
	AntiAffinity  string          `yaml:"anti_affinity,omitempty"`
	After         Names           `yaml:"after,omitempty,flow"`
	AfterTimeout  time.Duration   `yaml:"after_timeout,omitempty"`
	OnLoss        core.LossPolicy `yaml:"on_loss,omitempty"`
	Epoch         time.Duration   `yaml:"epoch,omitempty"`
	MaxPause      int             `yaml:"max_pause,omitempty"`
	Input         *bool           `yaml:"input,omitempty"`
	CopyShared    bool            `yaml:"copy_shared,omitempty"`
	Probe         string          `yaml:"probe,omitempty"`
	ProbeInterval time.Duration   `yaml:"probe_interval,omitempty"`
	ProbeTimeout  time.Duration   `yaml:"probe_timeout,omitempty"`
	ProbeFailures int             `yaml:"probe_failures,omitempty"`
	OnFailure     string          `yaml:"on_failure,omitempty"`
	RestartAfter  time.Duration   `yaml:"restart_after,omitempty"`
	MaxRestarts   int             `yaml:"max_restarts,omitempty"`
}

// Names is a list of guests. In the file, a single name may stand in place of a list.
type Names []string

// UnmarshalYAML implements yaml.Unmarshaler.
func (n *Names) UnmarshalYAML(node *yaml.Node) error {
	if node.Kind == yaml.ScalarNode {
		*n = Names{node.Value}
		return nil
	}
	return node.Decode((*[]string)(n))
}

// The limits of one guest's entry. Package yamlfile has those of the whole file.
const (
	maxNameLength   = 255
	maxAfter        = 32 // guests in the option after
	maxOptionLength = 2048
)

// Read parses a file, and validates it as far as that is possible without a cluster. Its errors are single lines.
func Read(from io.Reader) (f File, err error) {
	text, err := yamlfile.Read(from)
	if err == nil {
		err = yamlfile.Decode(text, &f)
	}
	if err != nil {
		return f, err
	}
	if f.Guests == nil { // with --prune, a truncated file would unprotect all guests
		return f, errors.New("the file has no guests; write guests: {} if that is intended")
	}
	for _, name := range f.names() {
		f.Guests[name] = f.Guests[name].withLowerCaseChoices()
		if err := cmp.Or(checkName(name), f.Guests[name].checkLimits(), f.Guests[name].check()); err != nil {
			return f, fmt.Errorf("line %d: %.80q: %w", yamlfile.Lines(text)["guests."+name], name, err)
		}
	}
	return f, nil
}

func (f File) names() []string { return slices.Sorted(maps.Keys(f.Guests)) }

func checkName(name string) error {
	switch {
	case name == "":
		return errors.New("a guest needs a name")
	case len(name) > maxNameLength:
		return fmt.Errorf("a guest's name is longer than the limit of %d bytes", maxNameLength)
	case strings.ContainsFunc(name, func(r rune) bool { return unicode.IsControl(r) && r != '\t' }):
		return errors.New("a guest's name contains a control character")
	}
	return nil
}

// withLowerCaseChoices converts the options with a fixed set of values to lower case. Names and URLs keep their case.
func (o Options) withLowerCaseChoices() Options {
	o.Mode = core.Mode(strings.ToLower(string(o.Mode)))
	o.OnLoss = core.LossPolicy(strings.ToLower(string(o.OnLoss)))
	o.OnFailure = strings.ToLower(o.OnFailure)
	return o
}

func (o Options) checkLimits() error {
	if len(o.After) > maxAfter {
		return fmt.Errorf("after lists %d guests, and the limit is %d", len(o.After), maxAfter)
	}
	for _, name := range o.After {
		if err := checkName(name); err != nil {
			return fmt.Errorf("after: %w", err)
		}
	}
	if max(len(o.Backup), len(o.Prefer), len(o.AntiAffinity), len(o.Probe)) > maxOptionLength {
		return fmt.Errorf("an option is longer than the limit of %d bytes", maxOptionLength)
	}
	return nil
}

func (o Options) check() error {
	for _, choice := range []struct {
		key, value string
		allowed    []string
	}{
		{"mode", string(o.Mode), []string{"buffer", "checkpoint", "restart"}},
		{"on_loss", string(o.OnLoss), []string{"stop", "restart"}},
		{"on_failure", o.OnFailure, []string{"alarm", "restart"}},
	} {
		if choice.value != "" && !slices.Contains(choice.allowed, choice.value) {
			return fmt.Errorf("%s: unknown value %.40q; use %s",
				choice.key, choice.value, strings.Join(choice.allowed, " or "))
		}
	}
	for _, d := range []time.Duration{o.AfterTimeout, o.Epoch, o.ProbeInterval, o.ProbeTimeout, o.RestartAfter} {
		if d < 0 || d%time.Millisecond != 0 {
			return fmt.Errorf("%v is not a positive duration in whole milliseconds", d)
		}
	}
	tunesProbe := o.ProbeInterval+o.ProbeTimeout != 0 || o.ProbeFailures != 0
	tunesRestart := o.RestartAfter != 0 || o.MaxRestarts != 0
	switch {
	case o.Probe == "" && (tunesProbe || o.OnFailure != ""):
		return errors.New("it has probe options but no probe")
	case tunesRestart && o.OnFailure != "restart":
		return errors.New("restart_after and max_restarts need on_failure: restart")
	}
	return nil
}

// FromStatus returns the file that describes the cluster's current protection policies.
func FromStatus(s apiv1.Status) File {
	f := File{Guests: map[string]Options{}}
	for _, p := range s.Protections {
		if !p.Function {
			f.Guests[p.Domain] = optionsOf(p.Protection).withoutDefaults(p.Epoch)
		}
	}
	return f
}

// Write encodes the file as YAML.
func (f File) Write(to io.Writer) error {
	e := yaml.NewEncoder(to)
	e.SetIndent(2)
	return errors.Join(e.Encode(f), e.Close())
}

// optionsOf converts a protection policy to the options that would request it.
func optionsOf(p core.Protection) Options {
	o := Options{
		Mode: cmp.Or(p.WantedMode, p.Mode), Backup: p.Pinned, Prefer: p.Prefer, AntiAffinity: p.AntiAffinity,
		After: p.After, AfterTimeout: p.AfterLimit, OnLoss: p.OnLoss,
		Epoch: p.Epoch, MaxPause: p.MaxPause, Input: &p.Input, CopyShared: p.CopyShared,
		Probe: p.Probe.URL, ProbeInterval: p.Probe.Interval, ProbeTimeout: p.Probe.Timeout,
		ProbeFailures: p.Probe.Failures, RestartAfter: p.Probe.RestartAfter, MaxRestarts: p.Probe.Restarts,
	}
	if p.Probe.Restarts > 0 {
		o.OnFailure = "restart"
	}
	// With checkpoints on demand (MaxPause), the epoch is left out if it is a default. One with a fraction of a
	// millisecond cannot be requested, so it must be the default from hamgr.yaml.
	if p.MaxPause != 0 && (p.Epoch == core.DefaultEpoch || p.Epoch%time.Millisecond != 0) {
		o.Epoch = 0
	}
	return o
}

// withoutDefaults clears the options that have their default value. The default probe timeout depends on the epoch.
func (o Options) withoutDefaults(epoch time.Duration) Options {
	omit(&o.Mode, core.Buffer)
	omit(&o.AfterTimeout, core.DefaultAfterLimit)
	omit(&o.OnLoss, core.OnLossStop)
	omit(&o.ProbeInterval, apiv1.ProbeInterval)
	omit(&o.ProbeTimeout, apiv1.ProbeTimeout(epoch))
	omit(&o.ProbeFailures, apiv1.ProbeFailures)
	omit(&o.OnFailure, "alarm")
	omit(&o.RestartAfter, apiv1.RestartAfter)
	omit(&o.MaxRestarts, apiv1.RestartsPerHour)
	if o.Epoch == 0 { // with an explicit epoch, omitting max_pause would mean a fixed interval
		omit(&o.MaxPause, apiv1.DefaultMaxPause)
	}
	if o.Input != nil && *o.Input {
		o.Input = nil
	}
	return o
}

// omit sets *value to zero if it equals the default.
func omit[T comparable](value *T, defaultValue T) {
	if *value == defaultValue {
		*value = *new(T)
	}
}

// Action is what a step does to a guest.
type Action string

// The actions.
const (
	Protect   Action = "protect"
	Change    Action = "change"
	Unprotect Action = "unprotect"
)

// Step is the action that makes one guest match the file.
type Step struct {
	Guest       string       `json:"guest"`
	Action      Action       `json:"action"`
	Differences []Difference `json:"differences,omitempty"`
	Failed      string       `json:"failed,omitempty"`
	Skipped     bool         `json:"skipped,omitempty"` // it was not tried, because an earlier step failed

	want Options
}

// Difference is an option whose value changes. An empty value stands for the default.
type Difference struct {
	Key  string `json:"key"`
	From string `json:"from,omitempty"`
	To   string `json:"to,omitempty"`
}

// Plan returns the steps that make the cluster match the file, each guest after its dependencies. Protected guests that
// are not in the file are returned as others. With prune, the last steps unprotect them instead.
func (f File) Plan(s apiv1.Status, prune bool) (steps []Step, others []string, err error) {
	// remaining holds the current policies of the guests that stay protected.
	steps, remaining := []Step{}, map[string]core.Protection{}
	var pruned []Step
	for _, p := range s.Protections {
		_, listed := f.Guests[p.Domain]
		switch {
		case listed || p.Function: // network functions are never in the file, and are left alone
		case prune:
			pruned = append(pruned, Step{Guest: p.Domain, Action: Unprotect})
			continue
		default:
			others = append(others, p.Domain)
		}
		remaining[p.Domain] = p.Protection
	}
	sorted, err := core.StartOrder(f.names(), func(guest string) []string {
		if o, listed := f.Guests[guest]; listed {
			return o.After
		}
		return remaining[guest].After
	})
	if err != nil { // a long cycle would make a long message
		return nil, nil, errors.New(core.CleanText(err.Error()))
	}
	for _, name := range sorted {
		p, protected := remaining[name]
		want := f.Guests[name]
		step := Step{Guest: name, Action: Protect, Differences: differences(Options{}, want), want: want}
		if protected {
			step.Action, step.Differences = Change, step.want.changesFrom(p)
		}
		if err := cmp.Or(f.checkNames(name, s, remaining), step.checkImmutable()); err != nil {
			return nil, nil, fmt.Errorf("%s: %w", name, err)
		}
		if !protected || len(step.Differences) > 0 {
			steps = append(steps, step)
		}
	}
	return append(steps, pruned...), others, nil
}

// checkNames checks that the guests and hosts in a guest's options exist. remaining holds the guests that stay
// protected. A name that the guest's current policy already contains may have disappeared since. That is accepted, so
// that the output of FromStatus can always be applied.
func (f File) checkNames(guest string, s apiv1.Status, remaining map[string]core.Protection) error {
	o, current := f.Guests[guest], remaining[guest]
	for _, name := range o.After {
		if _, listed := f.Guests[name]; listed || remaining[name].Domain != "" {
			continue
		}
		pruned := slices.ContainsFunc(s.Protections, func(p apiv1.ProtectionStatus) bool { return p.Domain == name })
		unchanged := slices.Equal(slices.Sorted(slices.Values(o.After)), slices.Sorted(slices.Values(current.After)))
		if pruned || !unchanged {
			return fmt.Errorf("after: %q is not in the file, and will not be protected", name)
		}
	}
	for _, host := range []struct{ wanted, current string }{{o.Backup, current.Pinned}, {o.Prefer, current.Prefer}} {
		exists := slices.ContainsFunc(s.Nodes, func(n apiv1.NodeStatus) bool {
			return n.Name == host.wanted && !n.Witness
		})
		if host.wanted != "" && host.wanted != host.current && !exists {
			return fmt.Errorf("there is no host %.80q", host.wanted)
		}
	}
	return nil
}

// checkImmutable refuses changes to the options that cannot change without a new replica.
func (s Step) checkImmutable() error {
	for _, d := range s.Differences {
		if s.Action == Change && slices.Contains([]string{"backup", "input", "copy_shared"}, d.Key) {
			return fmt.Errorf("%s cannot be changed while it is protected; run hamgr unprotect %s first", d.Key,
				shell.Arg(s.Guest))
		}
	}
	return nil
}

// changesFrom returns the differences between a current protection policy and these options.
func (o Options) changesFrom(p core.Protection) []Difference {
	current := optionsOf(p)
	if p.Pinned != "" && o.Backup == p.Primary { // the two hosts have swapped roles in a failover
		current.Backup = o.Backup
	}
	if p.MaxPause != 0 && o.Epoch == 0 { // the default epoch comes from the hosts' configuration, so any value matches
		current.Epoch = 0
	} else if o.Epoch != 0 {
		current.Epoch = p.Epoch
	}
	return differences(current.withoutDefaults(p.Epoch), o.withoutDefaults(p.Epoch))
}

// differences compares two sets of options field by field, and names each field by its YAML key.
func differences(from, to Options) (list []Difference) {
	before, after := reflect.ValueOf(from), reflect.ValueOf(to)
	for i := range before.NumField() {
		key, _, _ := strings.Cut(before.Type().Field(i).Tag.Get("yaml"), ",")
		if d := (Difference{key, formatOption(before.Field(i)), formatOption(after.Field(i))}); d.From != d.To {
			list = append(list, d)
		}
	}
	return list
}

// formatOption formats a field of Options for comparison and display. The order of names does not matter.
func formatOption(v reflect.Value) string {
	if names, ok := v.Interface().(Names); ok {
		return strings.Join(slices.Sorted(slices.Values(names)), ", ")
	}
	if v.IsZero() {
		return ""
	}
	return fmt.Sprint(reflect.Indirect(v).Interface())
}

// CheckRequest returns the request that asks whether the step can be carried out.
func (s Step) CheckRequest() apiv1.PlanStep {
	q := apiv1.PlanStep{Guest: s.Guest}
	switch s.Action {
	case Protect:
		q.Protect = new(s.ProtectRequest())
	case Change:
		q.Change = new(s.ChangeRequest())
	}
	return q
}

// ProtectRequest returns the request for a Protect step.
func (s Step) ProtectRequest() apiv1.ProtectRequest {
	o := s.want
	q := apiv1.ProtectRequest{
		Domain: s.Guest, Backup: o.Backup, Prefer: o.Prefer, AntiAffinity: o.AntiAffinity,
		Mode: o.Mode, EpochMS: int(o.Epoch.Milliseconds()), MaxPause: o.MaxPause, Input: o.Input, OnLoss: o.OnLoss,
		CopyShared: o.CopyShared, After: o.After, AfterTimeoutMS: int(o.AfterTimeout.Milliseconds()),
	}
	if o.Probe != "" {
		q.Probe = &apiv1.ProbeRequest{
			URL: o.Probe, Failures: o.ProbeFailures,
			IntervalMS: int(o.ProbeInterval.Milliseconds()), TimeoutMS: int(o.ProbeTimeout.Milliseconds()),
			OnFailure: o.OnFailure, RestartAfterMS: int(o.RestartAfter.Milliseconds()), Restarts: o.MaxRestarts,
		}
	}
	return q
}

// ChangeRequest returns the request for a Change step. It contains only the options that differ.
func (s Step) ChangeRequest() (c apiv1.ChangeRequest) {
	q := s.ProtectRequest()
	for _, d := range s.Differences {
		switch d.Key {
		case "mode":
			c.Mode = cmp.Or(q.Mode, core.Buffer)
		case "prefer":
			c.Prefer = &q.Prefer
		case "anti_affinity":
			c.AntiAffinity = &q.AntiAffinity
		case "after":
			c.After = new(append([]string{}, q.After...))
		case "after_timeout":
			c.AfterTimeoutMS = cmp.Or(q.AfterTimeoutMS, int(core.DefaultAfterLimit.Milliseconds()))
		case "on_loss":
			c.OnLoss = cmp.Or(q.OnLoss, core.OnLossStop)
		case "epoch", "max_pause":
			c.EpochMS, c.MaxPause = q.EpochMS, q.MaxPause
			if q.EpochMS == 0 {
				c.MaxPause = cmp.Or(q.MaxPause, apiv1.DefaultMaxPause)
			}
			c.Probe = cmp.Or(c.Probe, q.Probe) // its default timeout depends on the epoch
		default: // one of the probe's options
			c.Probe = cmp.Or(q.Probe, &apiv1.ProbeRequest{})
		}
	}
	return c
}
