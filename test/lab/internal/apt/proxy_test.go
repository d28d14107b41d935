package apt

import (
	"net/url"
	"os/exec"
	"testing"

	"github.com/hamgr/hamgr/test/check"
)

func TestEnvironment(t *testing.T) {
	const (
		general = `Acquire::http::Proxy "http://user:a%40b@general:3142";`
		secure  = general + `Acquire::https::Proxy "http://secure";`
		detect  = `Acquire::http::Proxy-Auto-Detect "ROOT/etc/apt/detect";`
		silent  = `Acquire::http::ProxyAutoDetect "ROOT/etc/apt/silent";`
	)
	for name, c := range map[string]struct{ config, scheme, want string }{
		"only the environment":   {"", "http", "http://inherited"},
		"apt.conf":               {general, "http", "http://user:a%40b@general:3142"},
		"https defaults to http": {general, "https", "http://user:a%40b@general:3142"},
		"a proxy for https":      {secure, "https", "http://secure"},
		"a proxy for the mirror": {secure + `Acquire::http::Proxy::mirror.example "http://own";`,
			"http", "http://own"},
		"a proxy for another host":  {`Acquire::http::Proxy::other.example "http://own";`, "http", "http://inherited"},
		"the mirror is exempt":      {general + `Acquire::http::Proxy::mirror.example "DIRECT";`, "http", ""},
		"a program finds the proxy": {general + detect, "http", "http://detected"},
		"a program finds no proxy":  {secure + silent, "https", "http://secure"},
	} {
		t.Run(name, func(t *testing.T) {
			imitateApt(t, map[string]string{
				"apt.conf.d/90proxy": c.config, "detect": "#!/bin/sh\necho http://detected", "silent": "#!/bin/sh",
			})
			t.Setenv(c.scheme+"_proxy", "http://inherited")
			env, err := Environment(t.Context(), &url.URL{Scheme: c.scheme, Host: "mirror.example:8080"})
			check.Must(t, err)

			cmd := exec.CommandContext(t.Context(), "printenv", c.scheme+"_proxy")
			cmd.Env = env
			got, err := cmd.Output()
			check.Must(t, err)
			if string(got) != c.want+"\n" {
				t.Errorf("got proxy %q, want %q", got, c.want)
			}
		})
	}
}
