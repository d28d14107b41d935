package vnf

import (
	"cmp"
	"fmt"
	"log/slog"
	"net"
	"strings"
	"unicode"

	"github.com/hamgr/hamgr/hamgr/vnf/talk"
)

// DefaultPort is the default for Config.Port.
const DefaultPort = 7500

// DefaultSocket is the default for Config.Socket.
const DefaultSocket = "/run/hamgr/hamgr.sock"

const maxNameLength = 64

// Join is like New, but lets hamgr manage the function. Start the same program on two or more hosts, and then run
//
//	hamgr protect NAME
//
// The function does not serve before that. The hamgr daemon on each host gives the local instance its role, and adds
// the service address on the master's host. Replication is encrypted. The instance keeps running while the daemon is
// down, and reconnects indefinitely. Join requires root.
func Join(name string, state any, c Config) (*Function, error) {
	switch {
	case name == "" || len(name) > maxNameLength || strings.ContainsFunc(name, invalidInName):
		return nil, fmt.Errorf("vnf: %.80q is not a valid function name: use at most %d letters, digits and "+
			"punctuation marks, such as dhcp", name, maxNameLength)
	case c.Device != "" && !c.Address.IsValid():
		return nil, fmt.Errorf("vnf: %s has the device %s, but no address", name, c.Device)
	}
	c.Port, c.Socket = cmp.Or(c.Port, DefaultPort), cmp.Or(c.Socket, DefaultSocket)
	c.Log = cmp.Or(c.Log, slog.Default())
	p, err := newPeerTLS()
	if err != nil {
		return nil, err
	}
	ln, err := net.Listen("tcp", fmt.Sprintf(":%d", c.Port))
	if err != nil {
		return nil, fmt.Errorf("vnf: %s cannot listen for its peer (each function on a host needs its own port, "+
			"Config.Port): %w", name, err)
	}
	j := &hostLink{
		name: name, tls: p, socket: c.Socket, log: c.Log.With("function", name),
		changed: make(chan struct{}, 1), onReport: c.Report,
		status: talk.Function{Address: c.Address, Device: c.Device, Port: c.Port, Certificate: p.own},
	}
	c.Listener, c.Dial, c.Report = p.listener(ln), p.dial, j.report
	j.f = New(state, c)
	j.status.Version = j.f.config.Version
	if len(j.status.Version) > maxNameLength { // the default is the binary's entire build information
		j.status.Version = fingerprint([]byte(j.status.Version))[:12]
	}
	go j.run()
	return j.f, nil
}

func invalidInName(r rune) bool { return !unicode.IsGraphic(r) || unicode.IsSpace(r) || r == '/' }
