package main

import (
	"fmt"
	"log"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/hamgr/hamgr/test/internal/release"
)

const apidiff = "golang.org/x/exp/cmd/apidiff@v0.0.0-20261211212107-2c960c75c82f"

// compareAPI fails if the Go API in dir is incompatible with that of a commit, or has a new importable package.
func compareAPI(dir, commit string) error {
	if _, err := command(dir, "git", "cat-file", "-e", commit+"^{commit}"); err != nil && commit == release.Newest {
		if _, err := command(dir, "git", "fetch", "--depth=1", "origin", commit); err != nil {
			log.Printf("this clone lacks the newest release, so only make test compares the Go API with it: %v", err)
			return nil
		}
	}
	old, err := os.MkdirTemp("", "apidiff")
	if err != nil {
		return err
	}
	defer os.RemoveAll(old)
	report, err := runAPIDiff(dir, commit, old)
	if err != nil {
		return err
	}
	t, err := load(dir)
	if err != nil {
		return err
	}
	before, err := packages(old, "./...")
	if err != nil {
		return err
	}
	now, err := packages(dir, "./...")
	if err != nil {
		return err
	}
	if list := append(breaks(report, t.aliases()), newPackages(before, now)...); len(list) > 0 {
		return fmt.Errorf("the Go API differs from that of %.8s; see \"Compatibility\" in CONTRIBUTING.md\n%s",
			commit, strings.Join(list, "\n"))
	}
	return nil
}

// runAPIDiff extracts a commit into the directory old, and returns apidiff's list of incompatible changes.
func runAPIDiff(dir, commit, old string) (string, error) {
	archive, api := filepath.Join(old, "source.tar"), filepath.Join(old, "api.export")
	if _, err := command(dir, "git", "archive", "-o", archive, commit); err != nil {
		return "", err
	}
	if _, err := command(old, "tar", "xf", archive); err != nil {
		return "", err
	}
	if _, err := command(old, "go", "run", apidiff, "-m", "-w", api, module); err != nil {
		return "", err
	}
	out, err := command(dir, "go", "run", apidiff, "-m", "-incompatible", api, module)
	return string(out), err
}

func newPackages(before, now []listed) (list []string) {
	for _, p := range now {
		existed := slices.ContainsFunc(before, func(old listed) bool { return old.ImportPath == p.ImportPath })
		if !existed && len(p.GoFiles) > 0 && importable(p.ImportPath, p.Name) {
			list = append(list, "package "+p.ImportPath+": added outside an internal directory")
		}
	}
	return list
}
