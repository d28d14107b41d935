//go:build soak

package main

import (
	"errors"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/test/check"
)

const (
	committed = `package disk

var writes, flushes int

func write()       { writes++ }
func flush() error { flushes++; return nil }
`
	added = `
func save() error {
	write()
	return flush()
}
`
	weakTest = `package disk

import "testing"

func TestSave(t *testing.T) {
	if save() != nil || writes != 1 {
		t.Fail()
	}
}
`
)

func TestMutateFindsAnUntestedFlush(t *testing.T) {
	t.Chdir(t.TempDir())
	write := func(name, text string) { check.Must(t, os.WriteFile(name, []byte(text), 0o600)) }
	write("go.mod", "module disk\ngo 1.27\n")
	write("disk.go", committed)
	var tree string
	for _, args := range [][]string{{"init"}, {"add", "."}, {"write-tree"}} {
		out, err := git(t.Context(), nil, args...)
		check.Must(t, err)
		tree = strings.TrimSpace(out)
	}
	write("disk.go", committed+added)
	write("disk_test.go", weakTest)

	var out strings.Builder
	o := &options{since: tree, match: *regexp.MustCompile("")}
	want := "survived: disk.go:10: delete: flush()\n" +
		"2 mutations: 1 caught, 1 survived, 0 timed out, 0 did not compile, 0 not tried\n"
	if err := run(t.Context(), o, &out); !errors.Is(err, errSurvivors) || out.String() != want {
		t.Errorf("got %v and\n%swant\n%s", err, &out, want)
	}
	if now, _ := os.ReadFile("disk.go"); string(now) != committed+added {
		t.Errorf("the source was modified:\n%s", now)
	}

	write("disk_test.go", strings.Replace(weakTest, "writes != 1", "writes != 1 || flushes != 1", 1))
	check.Must(t, run(t.Context(), o, &out))

	write("disk_test.go", strings.Replace(weakTest, "writes != 1", "true", 1))
	if err := run(t.Context(), o, &out); err == nil || !strings.Contains(err.Error(), "fail without a mutation") {
		t.Errorf("got %v for a test that always fails, want it to be reported", err)
	}
	o.match = *regexp.MustCompile("flash")
	if err := run(t.Context(), o, &out); err == nil || !strings.Contains(err.Error(), "no changed line") {
		t.Errorf("got %v, want an error about the empty selection", err)
	}
	o.paths = []string{"dusk.go"}
	if err := run(t.Context(), o, &out); err == nil || !strings.Contains(err.Error(), "dusk.go") {
		t.Errorf("got %v, want an error about the mistyped path", err)
	}
}
