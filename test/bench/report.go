package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"time"

	"github.com/hamgr/hamgr/test/machine"
)

// Report is the result of one section.
type Report struct {
	Section  string            `json:"section"`
	Began    time.Time         `json:"began"`
	Seconds  float64           `json:"took_s"`
	Machine  machine.Machine   `json:"machine"`
	Versions map[string]string `json:"versions"`
	Figures  []Figure          `json:"figures"`
	Error    string            `json:"error,omitempty"` // why figures are missing

	Values map[string]float64 `json:"-"` // additional JSON fields for programs
}

// NewReport begins one, on this machine.
func NewReport(section string) *Report {
	return &Report{Section: section, Began: time.Now().Round(time.Second), Machine: machine.This(),
		Versions: map[string]string{"go": runtime.Version(), "commit": machine.Commit()}}
}

// Add judges figures and adds them. It returns an error for each that has no samples, or is not a number.
func (r *Report) Add(figures ...Figure) (err error) {
	for _, f := range figures {
		if f.Samples == 0 || math.IsNaN(f.Value) || math.IsInf(f.Value, 0) {
			err = errors.Join(err, fmt.Errorf("%s: not measured (%v from %d samples)", f.Name, f.Value, f.Samples))
			continue
		}
		if f.Target != nil {
			f.OK = new(f.Target.met(f.Value))
		}
		r.Figures = append(r.Figures, f)
	}
	return err
}

// Write puts the report into dir, as <section>.json.
func (r *Report) Write(dir string) error {
	r.Seconds = math.Round(time.Since(r.Began).Seconds())
	data, err := json.Marshal(r)
	if err != nil {
		return err
	}
	all := map[string]any{}
	if err := json.Unmarshal(data, &all); err != nil {
		return err
	}
	for name, v := range r.Values {
		all[name] = v
	}
	if data, err = json.MarshalIndent(all, "", "  "); err != nil {
		return err
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(dir, r.Section+".json"), append(data, '\n'), 0o644)
}

// missed names the targets that were not reached, and the regressions.
func (r *Report) missed() error {
	var list []string
	for _, f := range r.Figures {
		if f.OK != nil && !*f.OK && !f.Target.Advisory {
			list = append(list, fmt.Sprintf("%s is %s %s, %s", f.Name, number(f.Value), f.Unit, f.Target))
		}
		if f.Verdict == regression {
			list = append(list, fmt.Sprintf("%s is %s, a regression: %s", f.Name, number(f.Value), f.Interval))
		}
	}
	if list == nil {
		return nil
	}
	return fmt.Errorf("failed: %s", strings.Join(list, "; "))
}
