package main

import (
	"strings"
	"testing"
)

func TestNewPackagesMustBeInternal(t *testing.T) {
	pkg := func(path, name string) listed { return listed{ImportPath: path, Name: name, GoFiles: []string{"a.go"}} }
	now := []listed{
		pkg("m/old", "old"), pkg("m/a/internal/b", "b"), pkg("m/cmd/c", "main"), {ImportPath: "m/onlytests"},
		pkg("m/internals", "internals"),
	}
	if got := newPackages(now[:1], now); len(got) != 1 || !strings.Contains(got[0], "m/internals") {
		t.Errorf("got %q, want only m/internals", got)
	}
}
