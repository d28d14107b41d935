package config

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/hamgr/hamgr/hamgr/switches"
)

func good() Config {
	c := Default()
	c.Node, c.Addr = "h1", "10.77.0.1"
	c.Managers = map[string]string{"h1": "10.77.0.1", "h2": "10.77.0.2", "h3": "10.77.0.3"}
	return c
}

func write(t *testing.T, text string) string {
	path := filepath.Join(t.TempDir(), "hamgr.yaml")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func TestLoad(t *testing.T) {
	c, err := Load(write(t, `
node: h2
addr: 10.77.0.2
managers: {h1: 10.77.0.1, h2: 10.77.0.2, h3: 10.77.0.3}
epoch: 40ms
heartbeat:
  timeout: 500ms
port: 8400
`), t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	if err := c.Validate(); err != nil {
		t.Fatal(err)
	}
	want := good()
	want.Node, want.Addr, want.Epoch, want.Heartbeat.Timeout, want.Port = "h2", "10.77.0.2", 40*time.Millisecond, 500*time.Millisecond, 8400
	if !maps.Equal(c.Managers, want.Managers) || c.Epoch != want.Epoch || c.Heartbeat != want.Heartbeat || c.Port != want.Port {
		t.Fatalf("got  %+v\nwant %+v", c, want)
	}
	if got := c.HeartbeatAddr("fd00::1"); got != "[fd00::1]:8400" {
		t.Error(got)
	}
}

// TestKnown: a node that has joined a cluster needs no configuration. What the file says counts more.
func TestKnown(t *testing.T) {
	identity := t.TempDir()
	known := Known{Node: "h4", Addr: "10.77.0.4", Cluster: "lab", Managers: map[string]string{"h1": "10.77.0.1", "h2": "10.77.0.2"}, Port: 7500}
	if err := WriteKnown(identity, known); err != nil {
		t.Fatal(err)
	}
	c, err := Load(write(t, "epoch: 40ms\nport: 7600\n"), identity)
	if err != nil {
		t.Fatal(err)
	}
	if c.Node != "h4" || c.Addr != "10.77.0.4" || c.Cluster != "lab" || c.Port != 7600 || c.Epoch != 40*time.Millisecond || !maps.Equal(c.Managers, known.Managers) {
		t.Errorf("the node was told %+v, and goes by %+v", known, c)
	}
	if err := c.Validate(); err != nil {
		t.Errorf("it joined while there were two managers: %v", err)
	}
	c, err = Load(write(t, "identity: "+identity+"\nmanagers: {h9: 10.77.0.9}\n"), "")
	if err != nil || c.Node != "h4" || !maps.Equal(c.Managers, map[string]string{"h9": "10.77.0.9"}) {
		t.Errorf("other managers in the file: %+v, %v", c, err)
	}
	known.Managers = map[string]string{"h4": "10.77.0.4"} // hamgr cluster init
	if err := WriteKnown(identity, known); err != nil {
		t.Fatal(err)
	}
	c, err = Load(write(t, "managers: {h4: 10.77.0.4, h5: 10.77.0.5, h6: 10.77.0.6}\n"), identity)
	if err != nil || !maps.Equal(c.Managers, known.Managers) {
		t.Errorf("a cluster that begins with one host waits for others, which are no nodes yet: %+v, %v", c.Managers, err)
	}
}

// TestPackagedFile: the configuration that is installed names every key, with its default.
func TestPackagedFile(t *testing.T) {
	text, err := os.ReadFile("../../cmd/hamgr/package/hamgr.yaml")
	if err != nil {
		t.Fatal(err)
	}
	if c, err := Load(write(t, string(text)), t.TempDir()); err != nil || c.Epoch != Default().Epoch {
		t.Errorf("as installed: %v", err)
	}
	var set map[string]any
	all := regexp.MustCompile(`(?m)^#( *[a-z_]+:)`).ReplaceAllString(string(text), "$1")
	if err := yaml.Unmarshal([]byte(all), &set); err != nil {
		t.Fatal(err)
	}
	var defaults map[string]any
	want := Default()
	want.Node = ""
	b, err := yaml.Marshal(want)
	if err != nil || yaml.Unmarshal(b, &defaults) != nil {
		t.Fatal(err)
	}
	for key, value := range defaults {
		if got, there := set[key]; !there || fmt.Sprint(got) != fmt.Sprint(value) {
			t.Errorf("%s is %v, and the file says %v", key, value, got)
		}
		delete(set, key)
	}
	if len(set) > 0 {
		t.Errorf("there are no such keys: %v", set)
	}
}

func TestLoadErrors(t *testing.T) {
	if _, err := Load(write(t, "node: h1\nhartbeat: 3\n"), t.TempDir()); err == nil || !strings.Contains(err.Error(), "hartbeat") || !strings.Contains(err.Error(), "line 2") {
		t.Errorf("an unknown key: %v", err)
	}
	if _, err := Load(write(t, "epoch: fast\n"), t.TempDir()); err == nil {
		t.Error("an epoch of fast")
	}
	if c, err := Load(write(t, "# nothing\n"), t.TempDir()); err != nil || c.Epoch != Default().Epoch {
		t.Errorf("an empty file: %v", err)
	}
	if _, err := Load(filepath.Join(t.TempDir(), "none.yaml"), t.TempDir()); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("a missing file: %v", err)
	}
}

func TestValidate(t *testing.T) {
	if err := good().Validate(); err != nil {
		t.Fatal(err)
	}
	for want, breakIt := range map[string]func(*Config){
		"node: ":                        func(c *Config) { c.Node = "h 1" },
		"addr: empty":                   func(c *Config) { c.Addr = "" },
		"is not an IP address":          func(c *Config) { c.Addr = "host.example:1" },
		"not a unicast host address":    func(c *Config) { c.Addr = "0.0.0.0" },
		"managers: none":                func(c *Config) { c.Managers = nil },
		"use 3 or 5":                    func(c *Config) { delete(c.Managers, "h3") },
		"same address":                  func(c *Config) { c.Managers["h3"] = "10.77.0.2" },
		"h1 has the address 10.77.0.9":  func(c *Config) { c.Managers["h1"] = "10.77.0.9" },
		"but this node is h4":           func(c *Config) { c.Node = "h4" },
		"data_dir: ":                    func(c *Config) { c.DataDir = "var" },
		"disk_dir: ":                    func(c *Config) { c.DiskDir = "disks" },
		"socket: the path has 1":        func(c *Config) { c.Socket = "/" + strings.Repeat("x", 120) },
		"inspector_url: ":               func(c *Config) { c.InspectorURL = "inspector:12345" },
		"libvirt_uri: ":                 func(c *Config) { c.LibvirtURI = "" },
		"epoch: 0s":                     func(c *Config) { c.Epoch = 0 },
		"quiet_epoch: 1m0s":             func(c *Config) { c.QuietEpoch = time.Minute },
		"heartbeat.timeout":             func(c *Config) { c.Heartbeat.Timeout = c.Heartbeat.Interval },
		"election_timeout: 1ms":         func(c *Config) { c.ElectionTimeout = time.Millisecond },
		"unknown switch kind \"cisco\"": func(c *Config) { c.Switches = []switches.Config{{Kind: "cisco"}} },
		"port: 70000":                   func(c *Config) { c.Port = 70000 },
		"identity: ":                    func(c *Config) { c.Identity = "identity" },
		"trace: \"epochs\"":             func(c *Config) { c.Trace = "epochs" },
		`host_events: x: "kill" is unknown; valid policies are ignore warn move dead`: func(c *Config) { c.HostEvents = HostEvents{"x": "kill"} },
		"must be written as fd00::1": func(c *Config) { c.Addr = "fd00:0::1" },
	} {
		c := good()
		breakIt(&c)
		if err := c.Validate(); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("want %q, got: %v", want, err)
		}
	}
}

// TestReceivers: each mistake has one error, with its key.
func TestReceivers(t *testing.T) {
	for text, want := range map[string]string{
		"{type: pager, url: 'http://x'}": `type: "pager" is unknown; valid types are alertmanager, chat, cloudevents, discord,`,
		"{type: webhook}":                `url: does not begin with http:// or https:// and a host`,
		"{type: mail, url: 'smtp://x'}":  "is not a comma-separated list of addresses",
		"{type: mail, url: 'smtp://x', to: a@example.org, token_file: /token}":                       "needs a user in the URL",
		"{type: chat, url: 'https://x', to: a@example.org}":                                          "only valid for type mail",
		"{type: syslog, url: 'http://x'}":                                                            "does not begin with udp:// or tcp:// or tls:// and a host",
		"{type: webhook, url: 'http://me:secr/et@x'}":                                                "url: invalid URL; write / in a password as %2F",
		"{type: syslog, url: 'tls://me:secret@x'}":                                                   "syslog does not support tokens or passwords",
		"{type: webhook, url: 'http://x', token_file: token}":                                        `token_file: "token" is not an absolute path`,
		"{type: syslog, url: 'udp://x', token_file: /token}":                                         "syslog does not support tokens or passwords",
		"{type: webhook, url: 'http://x', ca_file: /ca}":                                             "ca_file: http://x does not use TLS",
		"{type: webhook, url: 'http://x', fenced: true}":                                             "fenced: only valid for type masakari",
		"{type: webhook, url: 'http://x'}, {type: webhook, url: 'http://x'}":                         "receiver 2: url: webhook http://x is listed twice",
		"{type: webhook, url: 'http://x', token: abc}":                                               "there is no key token",
		"{type: webhook, url: 'https://x', ca_file: /ca}, {type: doctor, url: 'http://me:secret@x'}": "",
	} {
		c, err := Load(write(t, "inspector_url: http://i\nalarms: ["+text+"]\n"), t.TempDir())
		if err == nil {
			err = errors.Join(checkAlarms(c)...)
		}
		if got := fmt.Sprint(err); want != "" && (!strings.Contains(got, want) || strings.Contains(got, "\n")) || want == "" && err != nil {
			t.Errorf("%s: %v", text, err)
		}
		if strings.Contains(fmt.Sprint(err), "secr") {
			t.Errorf("%s: everybody sees the password: %v", text, err)
		}
		if list := c.Receivers(); want == "" && (len(list) != 3 || list[0] != Receiver{Type: "doctor", URL: "http://i"}) {
			t.Errorf("%+v", list)
		}
	}
}

func TestParseManagers(t *testing.T) {
	got, err := ParseManagers("h1=10.0.0.1, h2=fd00::2")
	if err != nil || !maps.Equal(got, map[string]string{"h1": "10.0.0.1", "h2": "fd00::2"}) {
		t.Fatalf("%v, %v", got, err)
	}
	for _, bad := range []string{"", "h1", "h1=", "=1", "h1=1,h1=2", "h1=1,"} {
		if _, err := ParseManagers(bad); err == nil {
			t.Errorf("%q was taken", bad)
		}
	}
}

func TestNodeID(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "data")
	ids := make([]string, 8)
	var wg sync.WaitGroup
	for i := range ids {
		wg.Go(func() {
			var err error
			if ids[i], err = NodeID(dir); err != nil {
				t.Error(err)
			}
		})
	}
	wg.Wait()
	for _, id := range ids {
		if id != ids[0] || len(id) != 36 {
			t.Fatalf("ids %v", ids)
		}
	}
	if entries, _ := os.ReadDir(dir); len(entries) != 1 {
		t.Fatalf("left behind: %v", entries)
	}
	if err := os.WriteFile(filepath.Join(dir, "node-id"), []byte("junk"), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := NodeID(dir); err == nil || !strings.Contains(err.Error(), "junk") {
		t.Fatalf("junk: %v", err)
	}
}

func TestFileSavedOnWindows(t *testing.T) {
	c, err := Load(write(t, "\ufeffport: 7500\r\nheartbeat:\r\n  restart_grace: 12s\r\n"), t.TempDir())
	if err != nil || c.Port != 7500 || c.Heartbeat.RestartGrace != 12*time.Second {
		t.Errorf("got %+v, %v, want the values of the file", c, err)
	}
}

// TestUnseen: an error names what an editor does not show.
func TestUnseen(t *testing.T) {
	for text, want := range map[string]string{
		"node: h1\nheartbeat:\n\ttimeout: 1s\n": "line 3 begins with a tab",
		"node: h1\naddr:\u00a010.0.0.1\n":       "line 2 contains a no-break space",
		"# H\xf4te\nnode: h1\n":                 "line 1 is not in UTF-8",
	} {
		if _, err := Load(write(t, text), t.TempDir()); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("want %q, got: %v", want, err)
		}
	}
	if c, err := Load(write(t, "heartbeat:\t# the guests' switches are slow\n  timeout:\t2s\n"), t.TempDir()); err != nil || c.Heartbeat.Timeout != 2*time.Second {
		t.Errorf("tabs where YAML allows them: %+v, %v", c.Heartbeat, err)
	}
}

func TestReturnAfter(t *testing.T) {
	if got := Default().ReturnAfter.Minutes(); got != 10 {
		t.Errorf("got a default of %v minutes, want 10", got)
	}
	for value, valid := range map[string]bool{"0s": true, "0": true, "1s": true, "10ms": false, "-1m": false} {
		c := good()
		err := overlay(&c, "hamgr.yaml", []byte("return_after: "+value))
		if err == nil {
			err = c.Validate()
		}
		if (err == nil) != valid {
			t.Errorf("%s: got %v, want valid to be %v", value, err, valid)
		}
	}
}

func TestCongestionControlHasThreeValues(t *testing.T) {
	for value, valid := range map[string]bool{"auto": true, "host": true, "bbr": true, "cubic": false, "": false} {
		c := Default()
		c.CongestionControl = value
		if err := c.Validate(); strings.Contains(err.Error(), "congestion_control: unknown value") == valid {
			t.Errorf("%q: got %v, want it to be valid: %t", value, err, valid)
		}
	}
}
