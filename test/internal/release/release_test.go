package release

import (
	"os"
	"regexp"
	"strings"
	"testing"
)

func TestManualNamesTheNewestRelease(t *testing.T) {
	changelog := readPage(t, "CHANGELOG.md")
	row := regexp.MustCompile("(?m)^\\| ([0-9.]+) \\| `([0-9a-f]{8,})` \\|$").FindStringSubmatch(changelog)
	if row == nil || !strings.HasPrefix(Newest, row[2]) {
		t.Fatalf("got %q as the first release in the changelog's table, want the commit %s", row, Newest)
	}

	version, commit := row[1], row[2]
	if !strings.Contains(changelog, "\n## "+version+" (") {
		t.Errorf("the changelog has no section for %s", version)
	}
	commands := "git checkout " + commit + "\nmake package VERSION=" + version + "\n"
	if !strings.Contains(readPage(t, "README.md"), commands) {
		t.Errorf("the README lacks the commands %q", commands)
	}
}

func readPage(t *testing.T, name string) string {
	t.Helper()
	text, err := os.ReadFile("../../../" + name)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}
