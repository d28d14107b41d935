package vnf

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/hex"
	"errors"
	"fmt"
	"math/big"
	"net"
	"sync/atomic"
	"time"
)

// pair encrypts the log between the two sides of a function. Each makes a certificate for as long as it runs, and takes the one of which hamgr
// has told it the fingerprint.
type pair struct {
	own    string // the fingerprint of this side's
	config *tls.Config
	peer   atomic.Pointer[string]
}

func newPair() (*pair, error) {
	public, key, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		return nil, fmt.Errorf("vnf: generate a key: %w", err)
	}
	about := &x509.Certificate{SerialNumber: big.NewInt(1), NotBefore: time.Unix(0, 0), NotAfter: time.Now().AddDate(20, 0, 0)}
	der, err := x509.CreateCertificate(rand.Reader, about, about, public, key)
	if err != nil {
		return nil, fmt.Errorf("vnf: create a certificate: %w", err)
	}
	p := &pair{own: fingerprint(der)}
	p.meet("")
	p.config = &tls.Config{
		MinVersion: tls.VersionTLS13, Certificates: []tls.Certificate{{Certificate: [][]byte{der}, PrivateKey: key}}, SessionTicketsDisabled: true,
		ClientAuth: tls.RequireAnyClientCert, InsecureSkipVerify: true, VerifyConnection: p.check, //nolint:gosec // check compares the whole certificate
		DynamicRecordSizingDisabled: true,
	}
	return p, nil
}

func fingerprint(der []byte) string {
	sum := sha256.Sum256(der)
	return hex.EncodeToString(sum[:])
}

// meet says whose connections are taken from now on; empty: nobody's.
func (p *pair) meet(peer string) { p.peer.Store(&peer) }

func (p *pair) check(s tls.ConnectionState) error {
	if peer := *p.peer.Load(); peer == "" || len(s.PeerCertificates) == 0 || fingerprint(s.PeerCertificates[0].Raw) != peer {
		return errors.New("the certificate is not that of this function's peer")
	}
	return nil
}

func (p *pair) listener(ln net.Listener) net.Listener { return tls.NewListener(ln, p.config) }

func (p *pair) dial(ctx context.Context, network, addr string) (net.Conn, error) {
	return (&tls.Dialer{Config: p.config}).DialContext(ctx, network, addr)
}
