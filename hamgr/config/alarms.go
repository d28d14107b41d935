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

// Receiver is a destination for alarms.
type Receiver struct {
	// The receiver's format: alertmanager, chat, cloudevents, discord, doctor, doctor-southbound, mail, masakari,
	// syslog, teams, vitrage or webhook.
	Type string `yaml:"type"`
	// The receiver's URL, without the standard API path of its type. It can include a user name. Put the password in
	// token_file.
	URL string `yaml:"url"`
	// File that contains the receiver's token, or the password of the user in the URL. It is read for every alarm, so
	// it can be replaced at any time.
	TokenFile string `yaml:"token_file,omitempty"`
	// CA certificates for verifying the receiver. The system's CAs are used by default.
	CAFile string `yaml:"ca_file,omitempty"`
	// For masakari: allow the evacuation of a failed host's other guests. Enable this only if something else powers
	// failed hosts off.
	Fenced bool `yaml:"fenced,omitempty"`
	// For mail: comma-separated recipient addresses.
	To string `yaml:"to,omitempty"`
	// For mail: the sender address. It defaults to the first recipient.
	From string `yaml:"from,omitempty"`
}

// receiverSchemes maps each type of receiver to the URL schemes that it supports.
var receiverSchemes = map[string][]string{
	"doctor": httpSchemes, "doctor-southbound": httpSchemes, "vitrage": httpSchemes, "masakari": httpSchemes,
	"alertmanager": httpSchemes, "cloudevents": httpSchemes, "webhook": httpSchemes,
	"chat": httpSchemes, "discord": httpSchemes, "teams": httpSchemes,
	"syslog": {"udp", "tcp", "tls"}, "mail": {"smtp", "smtps"},
}

var httpSchemes = []string{"http", "https"}

// Name identifies the receiver in messages. It omits the parts of the URL that may be secret.
func (r Receiver) Name() string { return r.Type + " " + origin(r.URL) }

// origin returns the scheme and host of a URL.
func origin(text string) string {
	u, err := url.Parse(text)
	if err != nil {
		return ""
	}
	return u.Scheme + "://" + u.Host
}

// Receivers returns all receivers of alarms, starting with the one at InspectorURL.
func (c Config) Receivers() []Receiver {
	if c.InspectorURL == "" {
		return c.Alarms
	}
	return append([]Receiver{{Type: "doctor", URL: c.InspectorURL}}, c.Alarms...)
}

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
