// Package identity says who the nodes of a cluster are. A cluster has an authority, which signs a certificate for
// each node. A node that has none is a stranger: package transport does not talk to it.
//
//	identity.go   what a node is known by, for TLS and for heartbeats
//	credential.go what a certificate says about its owner
//	standing.go   how far a certificate is trusted
//	authority.go  the cluster's own authority
//	expiry.go     when certificates expire
//	token.go      how a host becomes a node
//	invitations.go listing and revoking tokens
//	seal.go       encryption that hides guest definitions from witnesses
//	hostkey.go    the key for that encryption
//
// Everything is in one directory that only root reads. The package has no goroutines.
package identity

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/hamgr/hamgr/internal/durable"
)

// The files of an identity.
const (
	authorityFile = "authority.crt" // the authority's certificate
	authorityKey  = "authority.key" // only on the managers, who invite others
	nodeFile      = "node.crt"
	nodeKey       = "node.key"
	heartbeatKey  = "heartbeat.key" // all nodes have the same
	tokensFile    = "tokens.json"   // beside authorityKey
	hostKeyFile   = "host.key"      // only on hosts; see seal.go
)

// ErrNone: the host is no node of a cluster yet.
var ErrNone = errors.New("this host has no cluster certificate")

// Identity is what a node proves who it is with.
type Identity struct {
	Name       string // of the node
	Heartbeats []byte // the key of all heartbeats

	// Certificate is the fingerprint of the node's.
	Certificate string

	// Expires is when the certificate or the CA's certificate expires, whichever comes first.
	Expires time.Time

	dir      string // empty if the identity is not stored in a directory
	cert     tls.Certificate
	roots    *x509.CertPool
	sessions tls.ClientSessionCache
}

// Load reads the identity in a directory. Errors: ErrNone.
func Load(dir string) (*Identity, error) {
	files, err := read(dir, nodeFile, authorityFile, nodeKey, heartbeatKey)
	if errors.Is(err, fs.ErrNotExist) && !Exists(dir) {
		return nil, fmt.Errorf("%w (%s)", ErrNone, dir)
	}
	if err != nil {
		return nil, err
	}
	pair, err := tls.X509KeyPair(slices.Concat(files[0], files[1]), files[2])
	if err != nil {
		return nil, fmt.Errorf("identity: %s, %s and %s in %s: %w", nodeFile, authorityFile, nodeKey, dir, err)
	}
	i, err := newIdentity(pair, files[3])
	if err == nil {
		i.dir = dir
	}
	return i, err
}

// newIdentity is that of a certificate with its key, and with the authority's: whoever joins looks for that in its token.
func newIdentity(pair tls.Certificate, heartbeats []byte) (*Identity, error) {
	root, err := x509.ParseCertificate(pair.Certificate[1])
	if err == nil {
		pair.Leaf, err = x509.ParseCertificate(pair.Certificate[0])
	}
	if err != nil {
		return nil, fmt.Errorf("identity: %w", err)
	}
	roots := x509.NewCertPool()
	roots.AddCert(root)
	return &Identity{
		Name: pair.Leaf.Subject.CommonName, Heartbeats: heartbeats, Certificate: hashOf(pair.Leaf.Raw),
		Expires: slices.MinFunc([]time.Time{pair.Leaf.NotAfter, root.NotAfter}, time.Time.Compare),
		cert:    pair, roots: roots, sessions: tls.NewLRUClientSessionCache(0),
	}, nil
}

// ClusterID identifies the node's cluster by the fingerprint of its CA. Replacing the CA creates a new cluster.
func (i *Identity) ClusterID() string { return hashOf(i.cert.Certificate[1]) }

// CheckAddr says that others cannot reach the node at an address: its certificate is for another one.
func (i *Identity) CheckAddr(addr string) error { return i.cert.Leaf.VerifyHostname(addr) }

// Addr is the address in the node's certificate.
func (i *Identity) Addr() string {
	if all := i.cert.Leaf.IPAddresses; len(all) > 0 {
		return all[0].String()
	}
	return ""
}

// config is common to both ends. With ML-KEM, each of the many short calls between nodes would take twice as long.
func (i *Identity) config(protocols ...string) *tls.Config {
	return &tls.Config{
		MinVersion: tls.VersionTLS13, CurvePreferences: []tls.CurveID{tls.X25519}, NextProtos: protocols, Certificates: []tls.Certificate{i.cert},
		DynamicRecordSizingDisabled: true, // checkpoints are long, and nobody reads half a frame
	}
}

// Server is for connections to this node. A client without a certificate may still be one that wants to join: see Peer.
func (i *Identity) Server(protocols ...string) *tls.Config {
	c := i.config(protocols...)
	c.ClientAuth, c.ClientCAs = tls.VerifyClientCertIfGiven, i.roots
	return c
}

// Client is for a connection to the node at an address: its certificate has to name that.
func (i *Identity) Client(addr, protocol string) *tls.Config {
	c := i.config(protocol)
	c.RootCAs, c.ServerName, c.ClientSessionCache = i.roots, addr, i.sessions
	return c
}

// Peer is the node at the other end of a connection; "": it is none.
func Peer(s tls.ConnectionState) string {
	if len(s.VerifiedChains) == 0 {
		return ""
	}
	return s.VerifiedChains[0][0].Subject.CommonName
}

// Fingerprint tells the certificate of the other end from others of its name.
func Fingerprint(s tls.ConnectionState) string {
	if len(s.PeerCertificates) == 0 {
		return ""
	}
	return hashOf(s.PeerCertificates[0].Raw)
}

// Exists says that a directory has an identity.
func Exists(dir string) bool {
	_, err := os.Lstat(filepath.Join(dir, nodeFile))
	return err == nil
}

func newKey() (ed25519.PublicKey, ed25519.PrivateKey) {
	public, private, _ := ed25519.GenerateKey(rand.Reader) // which never fails
	return public, private
}

// read returns the contents of files in a directory.
func read(dir string, names ...string) (files [][]byte, err error) {
	for _, name := range names {
		text, err := os.ReadFile(filepath.Join(dir, name))
		if err != nil {
			return nil, fmt.Errorf("identity: %w", err)
		}
		files = append(files, text)
	}
	return files, nil
}

func toPEM(kind string, der []byte) []byte {
	return pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der})
}

func keyPEM(key ed25519.PrivateKey) []byte {
	der, _ := x509.MarshalPKCS8PrivateKey(key) // fails only for unsupported types of key
	return toPEM("PRIVATE KEY", der)
}

// save writes what a node is known by. Its certificate comes last: without it there is no identity.
func save(dir string, key ed25519.PrivateKey, s signed) error {
	return write(dir, []file{
		{nodeKey, keyPEM(key)},
		{authorityFile, toPEM("CERTIFICATE", s.Authority)},
		{heartbeatKey, s.Heartbeats},
		{nodeFile, toPEM("CERTIFICATE", s.Node)},
	})
}

type file struct {
	name string
	data []byte
}

// MakeDir makes the directory of an identity. QEMU's user has to pass through the one above, which has guests' disks, too.
func MakeDir(dir string) error {
	if err := errors.Join(os.MkdirAll(filepath.Dir(dir), 0o711), os.MkdirAll(dir, 0o700)); err != nil {
		return fmt.Errorf("identity: %w", err)
	}
	return nil
}

// write replaces files whole, one after the other.
func write(dir string, files []file) error {
	if err := MakeDir(dir); err != nil {
		return err
	}
	for _, f := range files {
		if err := durable.Replace(filepath.Join(dir, f.name), f.data); err != nil {
			return fmt.Errorf("identity: %w", err)
		}
	}
	return nil
}

// remove deletes those of the named files that exist.
func remove(dir string, names ...string) error {
	for _, name := range names {
		if err := os.Remove(filepath.Join(dir, name)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("identity: %w", err)
		}
	}
	return durable.SyncDir(dir)
}
