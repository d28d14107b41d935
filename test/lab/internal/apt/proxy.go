package apt

import (
	"cmp"
	"context"
	"net/url"
	"os"
	"strings"
)

// Environment returns the environment of this process, with the proxy through which apt would reach the mirror.
// debootstrap and the apt inside a new root file system do not read this machine's apt.conf.
func Environment(ctx context.Context, mirror *url.URL) ([]string, error) {
	proxy, err := configuredProxy(ctx, mirror)
	if err != nil {
		return nil, err
	}
	switch proxy {
	case "":
		return os.Environ(), nil
	case "DIRECT":
		return append(os.Environ(), "http_proxy=", "https_proxy="), nil
	}
	return append(os.Environ(), "http_proxy="+proxy, "https_proxy="+proxy), nil
}

// configuredProxy returns apt's proxy for the mirror, "DIRECT", or "" if apt.conf leaves the choice to the environment.
func configuredProxy(ctx context.Context, mirror *url.URL) (string, error) {
	dump, err := output(ctx, "apt-config", "dump", "--format", "%f %v%n", "Acquire")
	if err != nil {
		return "", err
	}
	options := map[string]string{}
	for line := range strings.Lines(dump) {
		name, value, _ := strings.Cut(strings.TrimSpace(line), " ")
		options[strings.ToLower(name)] = value
	}
	// The options for https default to those for http.
	option := func(name string) string {
		return cmp.Or(options["acquire::"+mirror.Scheme+"::"+name], options["acquire::http::"+name])
	}

	if proxy := option("proxy::" + strings.ToLower(mirror.Hostname())); proxy != "" {
		return proxy, nil
	}
	if program := cmp.Or(option("proxy-auto-detect"), option("proxyautodetect")); program != "" {
		proxy, err := output(ctx, program, mirror.Redacted())
		if err != nil || proxy != "" {
			return proxy, err
		}
	}
	return option("proxy"), nil
}
