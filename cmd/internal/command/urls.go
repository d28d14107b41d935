package command

import (
	"net"
	"net/netip"
	"net/url"
	"strconv"
	"strings"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/config"
)

// parseURLs parses the comma-separated value of --url. The scheme defaults to https and the port to hamgr's own.
func parseURLs(list string) (urls []string, err error) {
	for given := range strings.SplitSeq(list, ",") {
		text := strings.TrimSpace(given)
		if addr, err := netip.ParseAddr(text); err == nil && addr.Is6() {
			text = "[" + text + "]"
		}
		if !strings.Contains(text, "://") {
			text = "https://" + text
		}
		u, err := url.Parse(text)
		if err != nil || u.Hostname() == "" || u.Scheme != "https" && u.Scheme != "http" {
			return nil, apiv1.Failure(apiv1.CodeBadRequest,
				"use an address such as 10.0.0.1 or https://10.0.0.1:7400",
				"invalid --url %q", given)
		}
		if u.Scheme == "https" && u.Port() == "" {
			u.Host = net.JoinHostPort(u.Hostname(), strconv.Itoa(config.Default().Port))
		}
		urls = append(urls, strings.TrimSuffix(u.String(), "/"))
	}
	return urls, nil
}
