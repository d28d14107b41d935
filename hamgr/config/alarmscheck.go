package config

import (
	"errors"
	"fmt"
	"maps"
	"net/mail"
	"net/url"
	"path/filepath"
	"slices"
	"strings"
)

// receiverSchemes maps each type of receiver to the URL schemes that it supports.
var receiverSchemes = map[string][]string{
	"doctor": httpSchemes, "doctor-southbound": httpSchemes, "vitrage": httpSchemes, "masakari": httpSchemes,
	"alertmanager": httpSchemes, "cloudevents": httpSchemes, "webhook": httpSchemes,
	"chat": httpSchemes, "discord": httpSchemes, "teams": httpSchemes,
	"syslog": {"udp", "tcp", "tls"}, "mail": {"smtp", "smtps"},
}

var httpSchemes = []string{"http", "https"}

func checkAlarms(c Config) (m mistakes) {
	seen := map[Receiver]bool{}
	for i, r := range c.Alarms {
		err, same := r.check(), Receiver{Type: r.Type, URL: r.URL, To: r.To}
		m.addIf(err != nil, "alarms, receiver %d: %w", i+1, err)
		m.addIf(err == nil && seen[same], "alarms, receiver %d: url: %s is listed twice", i+1, r.Name())
		seen[same] = true
	}
	return m
}

// check returns the first mistake in the receiver. It does not require the files to exist, because a missing token must
// not prevent a host from starting.
func (r Receiver) check() error {
	schemes, known := receiverSchemes[r.Type]
	if !known {
		return fmt.Errorf("type: %q is unknown; valid types are %s",
			r.Type, strings.Join(slices.Sorted(maps.Keys(receiverSchemes)), ", "))
	}
	u, err := url.Parse(r.URL)
	if err != nil || u.Hostname() == "" || !slices.Contains(schemes, u.Scheme) {
		// The errors do not quote the URL, because it may contain a secret.
		if strings.Contains(r.URL, "@") {
			return errors.New("url: invalid URL; write / in a password as %2F, # as %23, ? as %3F and % as %25")
		}
		return fmt.Errorf("url: does not begin with %s:// and a host", strings.Join(schemes, ":// or "))
	}
	for _, f := range []struct{ key, path string }{{"token_file", r.TokenFile}, {"ca_file", r.CAFile}} {
		if f.path != "" && !filepath.IsAbs(f.path) {
			return fmt.Errorf("%s: %q is not an absolute path", f.key, f.path)
		}
	}
	switch {
	case r.Type == "mail":
		return r.checkMail(u)
	case r.To != "" || r.From != "":
		return errors.New("to, from: only valid for type mail")
	case r.Type == "syslog" && (r.TokenFile != "" || u.User != nil):
		return errors.New("syslog does not support tokens or passwords")
	case r.CAFile != "" && u.Scheme != "https" && u.Scheme != "tls":
		return fmt.Errorf("ca_file: %s does not use TLS", origin(r.URL))
	case r.Fenced && r.Type != "masakari":
		return errors.New("fenced: only valid for type masakari")
	}
	return nil
}

func (r Receiver) checkMail(u *url.URL) error {
	if _, err := mail.ParseAddressList(r.To); err != nil {
		return fmt.Errorf("to: %q is not a comma-separated list of addresses such as ops@example.org", r.To)
	}
	if _, err := mail.ParseAddress(r.From); err != nil && r.From != "" {
		return fmt.Errorf("from: %q is not an address", r.From)
	}
	if r.TokenFile != "" && u.User == nil {
		return errors.New("token_file: a password needs a user in the URL; write smtp://USER@HOST")
	}
	if r.Fenced {
		return errors.New("fenced: only valid for type masakari")
	}
	return nil
}
