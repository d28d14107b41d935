package main

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/hamgr/hamgr/test/surface/inside"
)

// commands builds hamgr's commands so that each describes itself instead of running, and lists the results.
func (l *list) commands() error {
	tmp, err := os.MkdirTemp("", "surface")
	if err != nil {
		return err
	}
	defer os.RemoveAll(tmp)
	overlay := map[string]string{}
	for _, s := range l.packages {
		for _, f := range s.files {
			if err := l.edit(s, f, tmp, overlay); err != nil {
				return err
			}
		}
	}
	text, err := json.Marshal(map[string]any{"Replace": overlay})
	if err != nil {
		return err
	}
	if err := os.WriteFile(filepath.Join(tmp, "overlay.json"), text, 0o600); err != nil {
		return err
	}
	bin := filepath.Join(tmp, "bin") + "/"
	if _, err := command(l.dir, "go", "build", tags, "-ldflags=-s -w", "-overlay", filepath.Join(tmp, "overlay.json"),
		"-o", bin, "./cmd/..."); err != nil {
		return err
	}
	built, err := os.ReadDir(bin)
	for _, b := range built {
		out, err := command(l.dir, bin+b.Name())
		if err != nil {
			return err
		}
		for line := range strings.Lines(string(out)) {
			line = strings.TrimSpace(line)
			if at, ok := strings.CutPrefix(line, "at\t"); ok {
				path, position, _ := strings.Cut(at, "\t")
				l.output(path, position)
			} else if text, ok := strings.CutPrefix(line, inside.ReportPrefix); ok {
				var report inside.Report
				if err := json.Unmarshal([]byte(text), &report); err != nil {
					return fmt.Errorf("read the report of %s: %w", b.Name(), err)
				}
				l.programs[b.Name()] = report
			} else {
				l.add("%s", line)
			}
		}
	}
	return err
}
