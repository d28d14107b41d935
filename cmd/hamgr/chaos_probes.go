package main

import (
	"strings"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/chaos"
)

// selectProbes returns the service URL to test for each guest: the one given with --probe, or else its health probe.
func selectProbes(s apiv1.Status, guests, given []string) (map[string]string, error) {
	probes := map[string]string{}
	for _, name := range guests {
		p, err := s.Guest(name)
		if err != nil {
			return nil, err
		}
		probes[name] = p.Probe.URL
	}
	for _, text := range given {
		name, url, ok := strings.Cut(text, "=")
		if _, known := probes[name]; !ok || !known {
			name, url = guests[0], text
			if len(guests) > 1 {
				return nil, apiv1.Failure(apiv1.CodeBadRequest, "use the form --probe "+guests[0]+"=http://10.0.0.5/",
					"--probe %s does not name a guest", text)
			}
		}
		probes[name] = url
	}
	return probes, nil
}

// checkProbes returns an error unless every guest has a service URL.
func checkProbes(o chaos.Options) error {
	for _, name := range o.Guests {
		if o.Probes[name] == "" {
			return apiv1.Failure(apiv1.CodeBadRequest, "add --probe http://10.0.0.5/ or --probe tcp://10.0.0.5:5432",
				"no service address is known for %s", name)
		}
	}
	return nil
}
