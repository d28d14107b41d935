package apt

import (
	"crypto/sha256"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/test/check"
)

// imitateApt points apt at a new directory with the given files instead of /, and returns that directory. ROOT in a
// file stands for it.
func imitateApt(t *testing.T, files map[string]string) string {
	root := t.TempDir()
	for _, dir := range []string{"etc/apt/apt.conf.d", "var/lib/apt/lists/partial", "var/cache/apt/archives/partial"} {
		check.Must(t, os.MkdirAll(filepath.Join(root, dir), 0o755))
	}
	write(t, root, "var/lib/dpkg/status", "Package: b\nStatus: install ok installed\nVersion: 1\nArchitecture: all")
	write(t, root, "apt.conf", `Dir "ROOT"; Dir::State::Status "ROOT/var/lib/dpkg/status"; APT::Sandbox::User "root";
APT::Architecture "amd64"; APT::Architectures { "amd64"; }; Acquire::Languages "none"; Acquire::Retries "0";
Acquire::AllowInsecureRepositories "true";`)
	for name, text := range files {
		write(t, root, "etc/apt/"+name, text)
	}

	t.Setenv("APT_CONFIG", filepath.Join(root, "apt.conf"))
	for _, name := range []string{MirrorVariable, "http_proxy", "https_proxy"} {
		t.Setenv(name, "")
	}
	return root
}

func write(t *testing.T, root, name, text string) {
	path := filepath.Join(root, name)
	check.Must(t, os.MkdirAll(filepath.Dir(path), 0o755))
	check.Must(t, os.WriteFile(path, []byte(strings.ReplaceAll(text, "ROOT", root)+"\n"), 0o755))
}

// serveArchives serves an archive with one package for each of a few origins, and returns the server's URL.
func serveArchives(t *testing.T) string {
	const packages = "Package: a\nVersion: 1\nArchitecture: amd64\nFilename: a.deb\nSize: 1\n"
	mux := http.NewServeMux()
	for path, origin := range map[string]string{
		"/debian/dists/stable":           "Origin: Debian\nLabel: Debian",
		"/second/dists/stable":           "Origin: Debian\nLabel: Debian",
		"/updates/dists/stable-security": "Origin: Debian\nLabel: Debian-Security",
		"/bpo/dists/stable-backports":    "Origin: Debian Backports\nLabel: Debian Backports",
		"/ubuntu/dists/noble":            "Origin: Ubuntu\nLabel: Ubuntu",
		"/vendor/debian/dists/stable":    "Origin: Vendor\nLabel: Vendor",
	} {
		mux.HandleFunc(path+"/Release", func(w http.ResponseWriter, _ *http.Request) {
			fmt.Fprintf(w, "%s\nSuite: %s\nDate: Sat, 01 Jan 2000 00:00:00 UTC\nArchitectures: amd64\nComponents: main\n"+
				"SHA256:\n %x %d main/binary-amd64/Packages\n",
				origin, filepath.Base(path), sha256.Sum256([]byte(packages)), len(packages))
		})
		mux.HandleFunc(path+"/main/binary-amd64/Packages", func(w http.ResponseWriter, _ *http.Request) {
			fmt.Fprint(w, packages)
		})
	}
	server := httptest.NewServer(mux)
	t.Cleanup(server.Close)
	return server.URL
}

// TestMirror runs the real apt, which starts without package lists, as on a new image.
func TestMirror(t *testing.T) {
	server := serveArchives(t)
	line := func(path, suite string) string { return "deb " + server + path + " " + suite + " main\n" }
	stanza := func(uri, suite string) string {
		return "Types: deb\nURIs: " + uri + "\nSuites: " + suite + "\nComponents: main\n\n"
	}
	const sources, deb822 = "sources.list", "sources.list.d/debian.sources"

	for name, c := range map[string]struct {
		files map[string]string
		want  string
	}{
		"one line": {map[string]string{sources: line("/debian/", "stable")}, server + "/debian"},
		"deb822":   {map[string]string{deb822: stanza(server+"/debian", "stable")}, server + "/debian"},
		"other archives come first": {map[string]string{
			sources: line("/vendor/debian", "stable") + line("/updates", "stable-security") +
				line("/bpo", "stable-backports") + line("/broken", "stable") + line("/debian", "stable"),
		}, server + "/debian"},
		"cloud image": {map[string]string{
			deb822:                stanza("mirror+file://ROOT/etc/apt/mirrors/debian.list", "stable"),
			"mirrors/debian.list": "# A comment\n\n" + server + "/second\n" + server + "/debian/\tpriority:1",
		}, server + "/debian"},
		"a mirror that only a proxy reaches": {map[string]string{
			sources:              "deb http://mirror.invalid/debian stable main",
			"apt.conf.d/90proxy": `Acquire::http::Proxy "` + server + `";`,
		}, "http://mirror.invalid/debian"},
		"Ubuntu":     {map[string]string{deb822: stanza(server+"/ubuntu", "noble")}, defaultMirror},
		"no sources": {nil, defaultMirror},
	} {
		t.Run(name, func(t *testing.T) {
			imitateApt(t, c.files)
			got, err := Mirror(t.Context())
			check.Must(t, err)
			if got.String() != c.want {
				t.Errorf("got %s, want %s", got, c.want)
			}
		})
	}
}

func TestMirrorVariable(t *testing.T) {
	imitateApt(t, nil)
	for value, want := range map[string]string{
		"https://mirror.example/debian/": "https://mirror.example/debian",
		"mirror.example/debian":          "",
		"file:///srv/debian":             "",
		"ftp://mirror.example/debian":    "",
		"http://mirror.example/a b":      "",
	} {
		t.Setenv(MirrorVariable, value)
		got, err := Mirror(t.Context())
		if want == "" && (err == nil || !strings.Contains(err.Error(), MirrorVariable)) {
			t.Errorf("%s: got %v and error %v, want an error that names the variable", value, got, err)
		}
		if want != "" && (err != nil || got.String() != want) {
			t.Errorf("%s: got %v and error %v, want %s", value, got, err, want)
		}
	}
}

func TestPreferredMirror(t *testing.T) {
	for list, want := range map[string]string{
		"http://a\nhttp://b": "http://a",
		"http://a\tpriority:2\nhttp://b\tarch:amd64 priority:1": "http://b",
		"file:/srv/debian\tpriority:1\nhttps://b\tpriority:2":   "https://b",
		"#http://a\ntor+http://b":                               "",
	} {
		if got := preferredMirror(list); got != want {
			t.Errorf("%q: got %q, want %q", list, got, want)
		}
	}
}
