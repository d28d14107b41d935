package apt

import (
	"net/url"
	"strings"
	"testing"
)

// If apt fails, its sources are unknown, and the default mirror may be unreachable.
func TestFailureOfAptIsNotAnEmptyList(t *testing.T) {
	const fail = "{ echo broken >&2; exit 1; }"
	for name, script := range map[string]string{
		"before the update": `[ "$2" = update ] && : >ROOT/updated; [ -e ROOT/updated ] || ` + fail,
		"after the update":  `[ "$2" = update ] && : >ROOT/updated; [ ! -e ROOT/updated ] || ` + fail,
		"a missing list":    `[ "$2" = update ] && : >ROOT/broken; echo 'Debian|Debian|mirror+file:ROOT/broken/'`,
	} {
		t.Run(name, func(t *testing.T) {
			root := imitateApt(t, nil)
			write(t, root, "apt-get", "#!/bin/sh\n"+script)
			t.Setenv("PATH", root)
			if got, err := Mirror(t.Context()); err == nil || !strings.Contains(err.Error(), "broken") {
				t.Errorf("got %v and %v, want an error with the cause", got, err)
			}
		})
	}
}

func TestUnknownProxyIsAnError(t *testing.T) {
	for _, config := range []string{"not a configuration", `Acquire::http::Proxy-Auto-Detect "/bin/false";`} {
		imitateApt(t, map[string]string{"apt.conf.d/90proxy": config})
		if _, err := Environment(t.Context(), &url.URL{Scheme: "http", Host: "mirror.example"}); err == nil {
			t.Errorf("%s: got no error", config)
		}
	}
}
