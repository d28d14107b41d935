package identity

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// Authority signs the certificates of a cluster's nodes.
type Authority struct {
	cert       *x509.Certificate
	key        ed25519.PrivateKey
	heartbeats []byte
}

// signed is what a node gets from the authority: certificates in DER, and the key of the heartbeats.
type signed struct {
	Node       []byte `json:"node"`
	Authority  []byte `json:"authority"`
	Heartbeats []byte `json:"heartbeats"`
}

// NewAuthority makes one for a new cluster.
func NewAuthority(cluster string) (*Authority, error) {
	public, private := newKey()
	about := template("hamgr cluster " + cluster)
	about.IsCA, about.BasicConstraintsValid, about.KeyUsage = true, true, x509.KeyUsageCertSign
	der, err := x509.CreateCertificate(rand.Reader, about, about, public, private)
	if err != nil {
		return nil, fmt.Errorf("identity: the authority's certificate: %w", err)
	}
	a := &Authority{key: private, heartbeats: make([]byte, 32)}
	rand.Read(a.heartbeats) // never fails
	a.cert, err = x509.ParseCertificate(der)
	return a, err
}

func template(name string) *x509.Certificate {
	return &x509.Certificate{
		Subject:   pkix.Name{CommonName: name},      // x509 generates a random serial number
		NotBefore: time.Unix(0, 0), NotAfter: never, // a node's clock may be far behind
	}
}

// LoadAuthority reads the one in a directory. Errors: ErrNoAuthority.
func LoadAuthority(dir string) (*Authority, error) {
	files, err := read(dir, authorityKey, authorityFile, heartbeatKey)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, ErrNoAuthority
	}
	if err != nil {
		return nil, err
	}
	pair, err := tls.X509KeyPair(files[1], files[0])
	key, ok := pair.PrivateKey.(ed25519.PrivateKey)
	if err == nil && !ok {
		err = errors.New("not an Ed25519 key")
	}
	if err != nil {
		return nil, fmt.Errorf("identity: %s is not the key of %s in %s: %w", authorityKey, authorityFile, dir, err)
	}
	return &Authority{cert: pair.Leaf, key: key, heartbeats: files[2]}, nil
}

// ErrNoAuthority: only a host with the authority's key can invite others. The managers have it.
var ErrNoAuthority = errors.New("this host does not have the cluster's CA key, because it is not a manager")

// Share gives the authority's key to the other end of a connection, which has to be a manager's.
func Share(conn net.Conn, dir string) error {
	conn.SetDeadline(time.Now().Add(joinLimit))
	key, err := os.ReadFile(filepath.Join(dir, authorityKey))
	if err == nil {
		_, err = conn.Write(key)
	}
	return errors.Join(err, conn.Close())
}

// Inherit takes in what Share gives, and closes the connection.
func Inherit(conn net.Conn, dir string) error {
	defer conn.Close()
	conn.SetDeadline(time.Now().Add(joinLimit))
	key, err := io.ReadAll(io.LimitReader(conn, maxMessage))
	if err != nil {
		return fmt.Errorf("identity: the authority's key: %w", err)
	}
	files, err := read(dir, authorityFile)
	if err != nil {
		return err
	}
	if _, err := tls.X509KeyPair(files[0], key); err != nil {
		return fmt.Errorf("identity: the received key does not match %s: %w", authorityFile, err)
	}
	return write(dir, []file{{authorityKey, key}})
}

// Save makes the host of a directory one that can invite others.
func (a *Authority) Save(dir string) error {
	return write(dir, []file{{authorityKey, keyPEM(a.key)}})
}

// DeleteAuthority deletes the CA key and this host's tokens. It first stores the host key, which is derived from the
// CA key. The caller must have confirmed that another host has the CA key.
func (i *Identity) DeleteAuthority() error {
	key, err := i.HostKey()
	if err == nil {
		err = i.SaveHostKey(key)
	}
	if err != nil {
		return err
	}
	return remove(i.dir, tokensFile, authorityKey)
}

// checkExpiry refuses to use a CA whose certificate has expired, because no node would accept what it signs.
func (a *Authority) checkExpiry() error {
	if now := time.Now(); now.After(a.cert.NotAfter) {
		return fmt.Errorf("%s; check this host's clock, or replace the CA",
			ExpiryWarning("the cluster's CA certificate", a.cert.NotAfter, now))
	}
	return nil
}

// Enroll gives a node its identity, in a directory.
func (a *Authority) Enroll(dir, node string, addr netip.Addr) error {
	public, private := newKey()
	s, err := a.sign(node, addr, public, false)
	if err != nil {
		return err
	}
	return save(dir, private, s)
}

// Identity is one that is in no directory.
func (a *Authority) Identity(node string, addr netip.Addr) (*Identity, error) {
	public, private := newKey()
	s, err := a.sign(node, addr, public, false)
	if err != nil {
		return nil, err
	}
	return newIdentity(tls.Certificate{Certificate: [][]byte{s.Node, s.Authority}, PrivateKey: private}, s.Heartbeats)
}

// sign makes the certificate of a node. Its name and its address are what others check.
func (a *Authority) sign(node string, addr netip.Addr, key ed25519.PublicKey, witness bool) (signed, error) {
	if err := a.checkExpiry(); err != nil {
		return signed{}, err
	}
	about := template(node)
	if witness {
		about.Subject.OrganizationalUnit = []string{witnessUnit}
	}
	about.KeyUsage = x509.KeyUsageDigitalSignature
	about.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth}
	about.IPAddresses = append(about.IPAddresses, addr.AsSlice())
	der, err := x509.CreateCertificate(rand.Reader, about, a.cert, key, a.key)
	if err != nil {
		return signed{}, fmt.Errorf("identity: the certificate of %s: %w", node, err)
	}
	return signed{Node: der, Authority: a.cert.Raw, Heartbeats: a.heartbeats}, nil
}

// People who use the API from a machine that is no node have a certificate, too. Its name is role/name, and no node has a slash
// in its name. So nothing that is for nodes is ever for them.

// IsUser tells the name of a user from that of a node.
func IsUser(peer string) bool { return strings.Contains(peer, "/") }

// User makes the certificate of a user, named role/name, with its key: a PEM file as curl and Prometheus take it, too. Whoever has it
// is that user.
func (a *Authority) User(name string, lasts time.Duration) (file []byte, fingerprint string, err error) {
	if err := a.checkExpiry(); err != nil {
		return nil, "", err
	}
	public, private := newKey()
	about := template(name)
	about.NotAfter = time.Now().Add(lasts)
	about.KeyUsage, about.ExtKeyUsage = x509.KeyUsageDigitalSignature, []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}
	cert, err := x509.CreateCertificate(rand.Reader, about, a.cert, public, a.key)
	if err != nil {
		return nil, "", fmt.Errorf("identity: the certificate of %s: %w", name, err)
	}
	return slices.Concat(toPEM("CERTIFICATE", cert), toPEM("CERTIFICATE", a.cert.Raw), keyPEM(private)), hashOf(cert), nil
}

// LoadUser reads the file of a user.
func LoadUser(path string) (*Identity, error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	pair, err := tls.X509KeyPair(text, text)
	if err == nil && len(pair.Certificate) != 2 {
		err = errors.New("expected two certificates")
	}
	if err != nil {
		return nil, fmt.Errorf("%s is not a client certificate from hamgr user create: %w", path, err)
	}
	i, err := newIdentity(pair, nil)
	if now := time.Now(); err == nil && now.After(i.Expires) {
		return nil, fmt.Errorf("%s; run hamgr user create on a manager to get a new one",
			ExpiryWarning("the client certificate "+path, i.Expires, now))
	}
	return i, err
}
