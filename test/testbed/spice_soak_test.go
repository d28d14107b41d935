//go:build soak

package testbed

import (
	"bytes"
	"crypto/rand"
	"crypto/rsa"
	"crypto/sha1"
	"crypto/x509"
	"encoding/binary"
	"fmt"
	"net"
	"testing"

	"github.com/hamgr/hamgr/hamgr/core"
)

// spiceChannel opens a channel of a SPICE display that has no password.
func spiceChannel(t *testing.T, b *Bed, kind byte, session []byte) net.Conn {
	t.Helper()
	conn, le := dialDisplay(t, b, "h1", 5900), binary.LittleEndian
	link := bytes.NewBufferString("REDQ")
	must(t, binary.Write(link, le, []uint32{2, 2, 18, le.Uint32(session)})) // version, size and session
	link.Write([]byte{kind, 0})
	must(t, binary.Write(link, le, []uint32{0, 0, 18})) // no capabilities
	header := converse(t, conn, link.Bytes(), 16)
	reply := converse(t, conn, nil, int(le.Uint32(header[12:])))
	key, err := x509.ParsePKIXPublicKey(reply[4 : 4+162])
	must(t, err)
	password, err := rsa.EncryptOAEP(sha1.New(), rand.Reader, key.(*rsa.PublicKey), []byte{0}, nil)
	must(t, err)
	if result := le.Uint32(converse(t, conn, password, 4)); result != 0 {
		t.Fatalf("SPICE channel %d: got the error code %d, want 0", kind, result)
	}
	return conn
}

// stallSPICEViewer connects a viewer that never reads an update, like a laptop that has gone to sleep.
func stallSPICEViewer(t *testing.T, b *Bed) {
	t.Helper()
	const mainChannel, displayChannel, headerSize, displayInit, initSize = 1, 2, 18, 101, 14
	greeting := converse(t, spiceChannel(t, b, mainChannel, make([]byte, 4)), nil, headerSize+4)
	start := make([]byte, headerSize+initSize)
	start[0], start[8], start[10] = 1, displayInit, initSize
	converse(t, spiceChannel(t, b, displayChannel, greeting[headerSize:]), start, 1)
}

// TestStalledSPICEViewer stalls one viewer before the initial sync, and another during the checkpoints. The guest's
// blinking cursor causes the updates.
func TestStalledSPICEViewer(t *testing.T) {
	b := own(t, Options{Hosts: 3, SPICE: true, Config: slowHosts}, 3)
	startEdited(t, b, withDisplay("spice"))
	stallSPICEViewer(t, b)
	traffic := protect(t, b)
	before := protectedNow(t, b)
	for round := 1; round <= 2; round++ {
		if round > 1 {
			stallSPICEViewer(t, b)
		}
		awaitOn(t, b, "h1", fmt.Sprintf("test $(grep -c 'SPICE viewer\\|QEMU hangs' /var/log/lab/hamgr.log) -ge %d", round))
		waitAnswers(t, traffic, 20)
		if now := protectedNow(t, b); now.Generation != before.Generation || now.Phase != core.Protected {
			t.Fatalf("got %s in generation %d, want the protection to be undisturbed", now.Phase, now.Generation)
		}
	}
	t.Log(saidOn(t, b, "h1", "grep SPICE /var/log/lab/hamgr.log"))
	verdict(t, traffic)
}
