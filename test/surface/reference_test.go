package main

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

func mustCollect(t *testing.T) *list {
	t.Helper()
	l, err := collected()
	if err != nil {
		t.Fatal(err)
	}
	return l
}

func TestReferenceIsCurrent(t *testing.T) {
	l := mustCollect(t)
	files, err := l.reference()
	if err != nil {
		t.Errorf("descriptions are missing or malformed:\n%v", err)
	}
	for name, want := range files {
		got, err := os.ReadFile(filepath.Join(l.dir, referenceDir, name))
		if err != nil || string(got) != want {
			t.Errorf("%s/%s is stale; run \"make reference\"", referenceDir, name)
		}
	}
}

// TestEveryRouteIsInOpenAPI catches a route that is registered in a form that the generator does not recognize.
func TestEveryRouteIsInOpenAPI(t *testing.T) {
	l := mustCollect(t)
	for line := range strings.Lines(released) {
		pattern, ok := strings.CutPrefix(strings.TrimSpace(line), "route ")
		if ok && !slices.ContainsFunc(l.rows, func(r routeRow) bool { return r.pattern == pattern }) {
			t.Errorf("got no OpenAPI operation for %s, want one", pattern)
		}
	}
}

// TestRequestSchemasMatchHandlers compares the request type in each description with what the handler decodes.
func TestRequestSchemasMatchHandlers(t *testing.T) {
	l := mustCollect(t)
	schemas := newSchemas(l.tree)
	described := &list{tree: l.tree, lines: map[string]bool{}}
	for _, row := range l.rows {
		request, _, ok := strings.Cut(row.does, " -> ")
		if typ := schemas.lookup(request); ok && typ != nil {
			described.json("request "+row.pattern, "", typ)
		}
	}
	for line := range l.lines {
		// Host events are accepted in three envelopes, of which the schema shows one. "anything" stands for the type
		// parameter of the generic decoder.
		exempt := strings.Contains(line, "/events ") || strings.HasSuffix(line, " : anything")
		if strings.HasPrefix(line, "request ") && !exempt && !described.lines[line] {
			t.Errorf("the handler decodes %q, which the route's description lacks", line)
		}
	}
}

func TestMalformedRouteDescriptions(t *testing.T) {
	schemas := newSchemas(mustCollect(t).tree)
	for does, want := range map[string]string{
		"Status":                      "got description",
		"NoSuchType: Get it.":         "unknown type NoSuchType",
		"[]NoSuchType -> text: Send.": "unknown type []NoSuchType",
		"Status: Get it. ?here":       "got parameter",
	} {
		_, err := routeRow{"GET /v1/x", "viewer", does}.operation(schemas)
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got error %v, want %q", does, err, want)
		}
	}
}
