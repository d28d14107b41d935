package apt

import (
	"context"
	"fmt"
	"math"
	"net/url"
	"os"
	"strconv"
	"strings"
)

// MirrorVariable is the environment variable that overrides the mirror.
const MirrorVariable = "HAMGR_LAB_MIRROR"

const defaultMirror = "http://deb.debian.org/debian"

// Mirror returns the Debian mirror for test hosts: the one in MirrorVariable, or else the first one in apt's sources
// that debootstrap can use, or else Debian's default.
func Mirror(ctx context.Context) (*url.URL, error) {
	if address := os.Getenv(MirrorVariable); address != "" {
		mirror, ok := parseMirror(address)
		if !ok {
			return nil, fmt.Errorf("%s must be an http or https URL, such as %s", MirrorVariable, defaultMirror)
		}
		return mirror, nil
	}

	sources, err := listSources(ctx)
	if err != nil {
		return nil, err
	}
	if sources == "" {
		// A new image has no package lists, and only they tell Debian's archive from other repositories. The update
		// also fails if a single source is broken, so its result is judged by the lists that it leaves.
		_, _ = output(ctx, "apt-get", "-q", "update")
		if sources, err = listSources(ctx); err != nil {
			return nil, err
		}
	}

	for line := range strings.Lines(sources) {
		// The security, backports and debug archives have other labels.
		address, ok := strings.CutPrefix(strings.TrimSpace(line), "Debian|Debian|")
		if !ok {
			continue
		}
		if path, ok := strings.CutPrefix(address, "mirror+file:"); ok {
			list, err := os.ReadFile(strings.TrimSuffix(path, "/"))
			if err != nil {
				return nil, fmt.Errorf("read apt's list of mirrors: %w", err)
			}
			address = preferredMirror(string(list))
		}
		if mirror, ok := parseMirror(address); ok {
			return mirror, nil
		}
	}
	return url.Parse(defaultMirror)
}

// listSources returns a line for each package list that apt has downloaded, whatever the format of its source.
func listSources(ctx context.Context) (string, error) {
	return output(ctx, "apt-get", "indextargets", "--format", "$(ORIGIN)|$(LABEL)|$(REPO_URI)", "Created-By: Packages")
}

// parseMirror accepts only the addresses that work both for debootstrap and for apt inside a new root file system.
func parseMirror(address string) (*url.URL, bool) {
	u, err := url.Parse(strings.TrimRight(address, "/"))
	if err != nil || u.Host == "" || strings.ContainsAny(address, " \t\n") {
		return nil, false
	}
	return u, u.Scheme == "http" || u.Scheme == "https"
}

// preferredMirror returns the usable mirror with the lowest priority number from a list in the format of
// apt-transport-mirror(1), or "" if there is none.
func preferredMirror(list string) string {
	best, bestPriority := "", 0
	for line := range strings.Lines(list) {
		fields := strings.Fields(line)
		if len(fields) == 0 {
			continue
		}
		if _, ok := parseMirror(fields[0]); !ok {
			continue
		}
		if p := priority(fields[1:]); best == "" || p < bestPriority {
			best, bestPriority = fields[0], p
		}
	}
	return best
}

func priority(metadata []string) int {
	for _, item := range metadata {
		if value, ok := strings.CutPrefix(item, "priority:"); ok {
			if n, err := strconv.Atoi(value); err == nil {
				return n
			}
		}
	}
	return math.MaxInt
}
