package main

import (
	"encoding/json"
	"math"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/test/check"
)

var must = check.Must

func TestAddRefusesWhatWasNotMeasured(t *testing.T) {
	r := NewReport("x")
	for name, f := range map[string]Figure{
		"no samples":   {Name: "a", Value: 0},
		"not a number": {Name: "b", Value: math.NaN(), Samples: 3},
		"divided by 0": {Name: "c", Value: math.Inf(1), Samples: 3},
	} {
		if err := r.Add(f); err == nil || !strings.Contains(err.Error(), f.Name+": not measured") {
			t.Errorf("%s: %v", name, err)
		}
	}
	if len(r.Figures) != 0 {
		t.Errorf("taken in: %+v", r.Figures)
	}
}

// TestWrite: the file says where it was measured and what the error was.
func TestWrite(t *testing.T) {
	r, dir := NewReport("x"), t.TempDir()
	r.Error = "the lab did not start"
	must(t, r.Write(dir))
	text, err := os.ReadFile(filepath.Join(dir, "x.json"))
	must(t, err)
	var got Report
	must(t, json.Unmarshal(text, &got))
	m := got.Machine
	if got.Error != r.Error || m.Cores == 0 || m.Kernel == "" || m.MemoryMiB == 0 || m.Load == "" || !strings.HasPrefix(got.Versions["go"], "go") {
		t.Errorf("%s", text)
	}
}
