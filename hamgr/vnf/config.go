package vnf

import (
	"context"
	"io"
	"log/slog"
	"net"
	"net/netip"
)

// Mode selects how the master replicates a packet that has changed the state.
type Mode string

// The modes of replication.
const (
	Buffer Mode = "buffer" // send the changed entries; the handler need not be deterministic
	Replay Mode = "replay" // send the packet, which the backup handles again
)

// Config holds the settings of a Function. The zero value works for a program that runs on a single host.
type Config struct {
	Mode     Mode         // defaults to Buffer
	Out      io.Writer    // receives the packets of Turn.Send, one per Write
	Listener net.Listener // accepts the master's connection while this instance is the backup

	// Dial connects to the backup, by default over plain TCP. Anyone who can connect can read and write all entries, so
	// use the DialContext of a tls.Dialer here, and a TLS Listener that requires client certificates.
	Dial func(ctx context.Context, network, addr string) (net.Conn, error)

	// Report is called for each event, one at a time. It may call Obey, but must not block.
	Report func(Report)
	// Upgrades translate the tables that had different types in other versions of the program.
	Upgrades []Upgrade
	// Room limits the bytes of entries that this instance accepts as a backup. Zero means no limit.
	Room int

	// Version identifies the program's version, and defaults to the build information of the binary. Replay mode is
	// used only between equal versions; otherwise the changed entries are sent.
	Version string

	// The remaining fields are used only by Join.

	// Address is the service address, such as 192.0.2.10/24, which hamgr adds on the master's host. Without it, the
	// program must claim its address itself when it receives the Serving event.
	Address netip.Prefix
	Device  string       // the interface for Address; defaults to the one that is in Address's network
	Port    uint16       // the TCP port for replication; defaults to DefaultPort
	Socket  string       // the path of hamgr's socket; defaults to DefaultSocket
	Log     *slog.Logger // defaults to slog.Default()
}
