package config

import (
	"strings"
	"testing"
	"time"

	"github.com/hamgr/hamgr/test/check"
)

func TestProbableMistakesAreValidButGetAWarning(t *testing.T) {
	const cluster = "node: h1\naddr: 10.0.0.1\nmanagers: {h1: 10.0.0.1, h2: 10.0.0.2, h3: 10.0.0.3}\n"
	for line, want := range map[string]string{
		"":                           "",
		"heartbeat: {timeout: 5s}":   "",
		"heartbeat: {timeout: 500m}": "file, line 4: heartbeat.timeout: 8h20m0s is unusually long",
		"heartbeat: {interval: 20s, timeout: 40s}": "heartbeat.interval: 20s",
		"heartbeat: {second_path_timeout: 1500m}":  "second_path_timeout: 25h",
		"heartbeat: {restart_grace: 8m}":           "the default is 8s",
		"heartbeat: {reboot_delay: 5m}":            "the default is 5s",
		"election_timeout: 500s":                   "lack a leader",
		"epoch: 25m":                               "the default is 25ms",
		"verify_interval: 1m":                      "unusually short",
		"verify_interval: 0s":                      "",
		"second_addr: 10.1.0.1":                    "",
		"second_addr: 10.0.0.2":                    "the management address of h2",
		"second_addr: 127.0.0.1":                   "loopback",
		"second_addr: fd00::1":                     "another IP version",

		"heartbeat: {timeout: 9999ms}":          "",
		"heartbeat: {timeout: 10s}":             "heartbeat.timeout: 10s is unusually long",
		"heartbeat: {second_path_timeout: 19s}": "",
		"heartbeat: {second_path_timeout: 20s}": "second_path_timeout: 20s is unusually long",
		"election_timeout: 19s":                 "",
		"election_timeout: 20s":                 "election_timeout: 20s is unusually long",
		"sync_mib_per_s: 1000":                  "",
		"sync_mib_per_s: 1.000": "file, line 4: sync_mib_per_s: 1.000 means 1, because the dot is a decimal point; " +
			"write 1 or 1000",

		"second_addr: fd00::1\nsecond_path_fallback: false": "",
	} {
		c := Default()
		check.Must(t, overlay(&c, "file", []byte(cluster+line)))
		check.Must(t, c.Validate())
		if got := c.Warnings().String(); !strings.Contains(got, want) || (got == "") != (want == "") {
			t.Errorf("%s: got %q, want %q", line, got, want)
		}
	}
}

func TestAddressErrorsNameTheirCause(t *testing.T) {
	for text, want := range map[string]string{
		"10.1.0.1/24": "prefix length; write 10.1.0.1", strings.Repeat("x", 5000): "not an IP address",
	} {
		if got := checkAddr(text).Error(); !strings.Contains(got, want) || len(got) > 200 {
			t.Errorf("got %.300q, want a short error with %q", got, want)
		}
	}
}

func TestReloadWarnsOfSettingsThatNeedARestart(t *testing.T) {
	file := Default()
	file.Heartbeat.Timeout *= 60_000
	l := &Live{path: t.TempDir() + "/file", load: func(string) (Config, error) { return file, nil }}
	l.current.Store(new(Default()))
	if got, err := l.Reload(func(Config) {}); err != nil || len(got.Warnings) != 1 {
		t.Errorf("got %+v and %v, want one warning", got, err)
	}
}

func TestReloadUpdatesTheWarningsAboutNumbers(t *testing.T) {
	file := Default()
	l := &Live{path: t.TempDir() + "/file", load: func(string) (Config, error) { return file, nil }}
	l.current.Store(new(Default()))
	for _, step := range []struct {
		text string
		want int
	}{{"sync_mib_per_s: 1.000", 1}, {"sync_mib_per_s: 1000", 0}} {
		check.Must(t, overlay(&file, "file", []byte(step.text)))
		_, err := l.Reload(func(Config) {})
		check.Must(t, err)
		if got := l.Current().Warnings(); len(got) != step.want {
			t.Errorf("%s: got %q, want %d warnings", step.text, got.Texts(), step.want)
		}
	}
}

func TestSecondAddressIsComparedWithTheOtherAddresses(t *testing.T) {
	for name, c := range map[string]struct{ addr, second, want string }{
		"both are loopback addresses": {"127.0.0.1", "127.0.0.2", ""},
		"addr is not set yet":         {"", "10.1.0.1", ""},
		"both use IPv6":               {"fd00::1", "fd01::1", ""},
		"only addr uses IPv6":         {"fd00::1", "10.1.0.1", "another IP version"},
		"a host that is no manager":   {"10.0.0.1", "10.0.0.4", "the management address of h4"},
	} {
		cfg := Default()
		cfg.Addr, cfg.Second, cfg.Others = c.addr, c.second, map[string]string{"h4": "10.0.0.4"}
		if got := cfg.Warnings().String(); !strings.Contains(got, c.want) || (got == "") != (c.want == "") {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

func TestVerifyIntervalGetsAWarningBelowAnHour(t *testing.T) {
	for interval, want := range map[time.Duration]int{time.Hour - time.Second: 1, time.Hour: 0} {
		c := Default()
		c.VerifyInterval = interval
		if got := c.Warnings(); len(got) != want {
			t.Errorf("%v: got %q, want %d warnings", interval, got.Texts(), want)
		}
	}
}

func TestErrorsShortenLongValues(t *testing.T) {
	long := strings.Repeat("x", 5000)
	for key, change := range map[string]func(*Config){
		"node":     func(c *Config) { c.Node = long },
		"managers": func(c *Config) { c.Managers = map[string]string{long: "10.0.0.2"} },
		"data_dir": func(c *Config) { c.DataDir = long },
	} {
		c := Default()
		change(&c)
		err := c.Validate()
		if err == nil || !strings.Contains(err.Error(), key+`: "xxx`) || strings.Contains(err.Error(), long) {
			t.Errorf("%s: got %.500v, want an error with a shortened value", key, err)
		}
	}
}
