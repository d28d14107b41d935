// Package guestfile reads and writes the file of hamgr apply, which lists guests and their options, and compares it
// with the current protection policies. It starts no goroutines and sends no requests.
package guestfile

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"
	"unicode"

	"gopkg.in/yaml.v3"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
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
