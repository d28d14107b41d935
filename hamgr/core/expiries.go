package core

import (
	"maps"
	"slices"
	"time"
)

// noteExpiry records when the certificate in c expires, and forgets the dates of certificates that were replaced.
func noteExpiry(s *State, c Command) {
	if len(s.Expiries) > 0 {
		valid := slices.Collect(maps.Values(s.Certificates))
		s.Expiries = maps.Clone(s.Expiries)
		maps.DeleteFunc(s.Expiries, func(fingerprint string, _ time.Time) bool {
			return !slices.Contains(valid, fingerprint)
		})
	}
	if !c.Expires.IsZero() && c.Certificate != "" {
		s.Expiries = with(s.Expiries, c.Certificate, c.Expires)
	}
}

// UserExpiries returns when each user's certificate expires, by role/name. Users whose date is unknown are left out.
func (s State) UserExpiries() map[string]time.Time {
	out := map[string]time.Time{}
	for name, fingerprint := range s.Certificates {
		if expires, known := s.Expiries[fingerprint]; known {
			out[name] = expires
		}
	}
	return out
}
