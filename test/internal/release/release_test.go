package release

import (
	"os"
	"regexp"
	"strings"
	"testing"
)

func TestManualNamesTheNewestRelease(t *testing.T) {
	changelog := readPage(t, "CHANGELOG.md")
	named := regexp.MustCompile("previous release, ([0-9.]+) \\(commit `([0-9a-f]{8,})`\\)").FindStringSubmatch(changelog)
	if named == nil || !strings.HasPrefix(Newest, named[2]) {
		t.Fatalf("got %q as the release to which the changelog offers a downgrade, want the commit %s", named, Newest)
	}

	version := named[1]
	if !strings.Contains(changelog, "\n## "+version+" (") {
		t.Errorf("the changelog has no section for %s", version)
	}
	if heading := "## Changes since " + version + "\n"; !strings.Contains(changelog, heading) {
		t.Errorf("the changelog lacks the heading %q", heading)
	}
}

func TestREADMEInstallsTheCodeThatItDescribes(t *testing.T) {
	readme := readPage(t, "README.md")
	if strings.Contains(readme, "git checkout") || !strings.Contains(readme, "\nmake package\n") {
		t.Error("the README must build the packages from main")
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
