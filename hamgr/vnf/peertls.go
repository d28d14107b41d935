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

// peerTLS encrypts the replication between two instances. Each instance creates a self-signed certificate when it
// starts, and accepts only the peer whose fingerprint it has received from hamgr.
type peerTLS struct {
	own    string // the fingerprint of this instance's certificate
	config *tls.Config
	peer   atomic.Pointer[string] // the fingerprint of the peer's certificate
}

func newPeerTLS() (*peerTLS, error) {
	public, key, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		return nil, fmt.Errorf("vnf: generate a key: %w", err)
	}
	template := &x509.Certificate{
		SerialNumber: big.NewInt(1), NotBefore: time.Unix(0, 0), NotAfter: time.Now().AddDate(20, 0, 0),
	}

	der, err := x509.CreateCertificate(rand.Reader, template, template, public, key)
	if err != nil {
		return nil, fmt.Errorf("vnf: create a certificate: %w", err)
	}
	p := &peerTLS{own: fingerprint(der)}
	p.setPeer("")
	p.config = &tls.Config{
		MinVersion:                  tls.VersionTLS13,
		Certificates:                []tls.Certificate{{Certificate: [][]byte{der}, PrivateKey: key}},
		ClientAuth:                  tls.RequireAnyClientCert,
		InsecureSkipVerify:          true, //nolint:gosec // check compares the whole certificate
		VerifyConnection:            p.check,
		SessionTicketsDisabled:      true,
		DynamicRecordSizingDisabled: true,
	}

	return p, nil
}

func fingerprint(der []byte) string {
	sum := sha256.Sum256(der)
	return hex.EncodeToString(sum[:])
}

// setPeer sets the fingerprint to accept on new connections. If it is empty, all are rejected.
func (p *peerTLS) setPeer(peer string) { p.peer.Store(&peer) }

func (p *peerTLS) check(s tls.ConnectionState) error {
	peer := *p.peer.Load()
	if peer == "" || len(s.PeerCertificates) == 0 || fingerprint(s.PeerCertificates[0].Raw) != peer {
		return errors.New("the certificate is not that of this function's peer")
	}
	return nil
}

func (p *peerTLS) listener(ln net.Listener) net.Listener { return tls.NewListener(ln, p.config) }

func (p *peerTLS) dial(ctx context.Context, network, addr string) (net.Conn, error) {
	return (&tls.Dialer{Config: p.config}).DialContext(ctx, network, addr)
}
