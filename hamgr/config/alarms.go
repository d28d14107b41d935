package config

import "net/url"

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
