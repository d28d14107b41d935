package identity

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"crypto/subtle"
	"crypto/tls"
	"crypto/x509"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/hamgr/hamgr/internal/durable"
)

// A host joins with a token, as with k3s or Docker Swarm: a secret that is good once, and a hash of the authority's
// certificate. So the new host knows that it talks to the right cluster, and the cluster that the host was invited. A
// token is for one name, or for a number of hosts with names that no node has: with a stolen one nobody can pass for another node.

// AnyName is the Node of a token for several hosts. No node can have that name.
const AnyName = "+"

// Token invites one host.
type Token struct {
	Host string // host:port of a node that has the authority's key
	Node string // the name of the new node; the host replaces AnyName with its own before it joins
	ID   string // of the host, if it is a node already and gets another certificate; not a part of String
	// Witness asks for the certificate of a witness. It is not a part of String.
	Witness bool

	hash   string // of the authority's certificate
	secret string
}

// String is the token as people pass it on.
func (t Token) String() string { return strings.Join([]string{t.Host, t.Node, t.hash, t.secret}, "/") }

// ParseToken reads what String has written.
func ParseToken(text string) (Token, error) {
	parts := strings.Split(strings.TrimSpace(text), "/")
	if len(parts) != 4 || parts[3] == "" {
		return Token{}, errors.New("not a valid join token; copy the whole token that hamgr token create prints")
	}
	return Token{Host: parts[0], Node: parts[1], hash: parts[2], secret: parts[3]}, nil
}

func hashOf(cert []byte) string {
	sum := sha256.Sum256(cert)
	return hex.EncodeToString(sum[:16])
}

// invitation is what is kept of a token, by the hash of its secret.
type invitation struct {
	Node    string    `json:"node"`
	Expires time.Time `json:"expires"`
	Hosts   int       `json:"hosts,omitempty"`   // for AnyName: how many may join
	Joined  []string  `json:"joined,omitempty"`  // and who has
	Witness bool      `json:"witness,omitempty"` // only a witness can join
}

func readInvitations(dir string) (map[string]invitation, error) {
	all := map[string]invitation{}
	if err := durable.ReadJSON(filepath.Join(dir, tokensFile), &all); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("identity: %s: %w", tokensFile, err)
	}
	return all, nil
}

// changeInvitations keeps others from tokensFile meanwhile: the command line, and the hamgr that runs.
func changeInvitations(dir string, change func(map[string]invitation) error) error {
	f, err := os.OpenFile(filepath.Join(dir, tokensFile+".lock"), os.O_CREATE|os.O_RDWR, 0o600)
	if err == nil {
		defer f.Close()
		err = lock(f) // held for a few writes, or while the cluster admits one node
	}
	if err != nil {
		return fmt.Errorf("identity: %w", err)
	}
	all, err := readInvitations(dir)
	if err != nil {
		return err
	}
	if err := change(all); err != nil {
		return err
	}
	text, err := json.Marshal(all)
	if err != nil {
		return err
	}
	return write(dir, []file{{tokensFile, text}})
}

// Invite makes a token for a node. The host of the directory, which others reach at host, must have the authority's
// key. Errors: ErrNoAuthority.
func Invite(dir, host, node string, lasts time.Duration) (Token, error) {
	return invite(dir, host, invitation{Node: node}, lasts)
}

// InviteWitness is like Invite, but the token can only be used to join as a witness.
func InviteWitness(dir, host, node string, lasts time.Duration) (Token, error) {
	return invite(dir, host, invitation{Node: node, Witness: true}, lasts)
}

// InviteSeveral is Invite for a number of hosts, each of which says its name.
func InviteSeveral(dir, host string, hosts int, lasts time.Duration) (Token, error) {
	return invite(dir, host, invitation{Node: AnyName, Hosts: hosts}, lasts)
}

func invite(dir, host string, i invitation, lasts time.Duration) (Token, error) {
	a, err := LoadAuthority(dir)
	if err != nil {
		return Token{}, err
	}
	t := Token{Host: host, Node: i.Node, hash: hashOf(a.cert.Raw), secret: rand.Text()}
	return t, changeInvitations(dir, func(all map[string]invitation) error {
		now := time.Now()
		maps.DeleteFunc(all, func(_ string, i invitation) bool { return now.After(i.Expires) })
		i.Expires = now.Add(lasts)
		all[hashOf([]byte(t.secret))] = i
		return nil
	})
}

// redeem calls admit for the node that a token invites. The token is only used up if admit succeeds, so a host can
// try again after a failure, for example when there was no leader.
func (g Gate) redeem(q *request, admit func(node string) error) (node string, err error) {
	err = changeInvitations(g.Dir, func(all map[string]invitation) error {
		key := hashOf([]byte(q.Secret))
		i, ok := all[key]
		if !ok || time.Now().After(i.Expires) {
			return errors.New("the token is not known, was used before, was revoked or has expired")
		}
		q.Witness = q.Witness || i.Witness
		name := i.Node
		if name == AnyName {
			if err := g.checkChosenName(i, q.Name); err != nil {
				return err
			}
			name, q.ID = q.Name, ""
		}
		node = name
		if i.Joined = append(i.Joined, name); len(i.Joined) < i.Hosts {
			all[key] = i
		} else {
			delete(all, key)
		}
		return admit(name)
	})
	return node, err
}

// checkChosenName checks the name that a host has chosen, with a token for several hosts.
func (g Gate) checkChosenName(i invitation, name string) error {
	if g.Vacant == nil || name == "" || name == AnyName {
		return errors.New("a token for several hosts requires a newer hamgr on both sides")
	}
	if slices.Contains(i.Joined, name) {
		return fmt.Errorf("a host has joined as %s with this token; choose another name with --node", name)
	}
	return g.Vacant(name)
}

// request and answer are the only messages of a host that joins, in JSON.
type request struct {
	Secret string     `json:"secret"`
	Addr   netip.Addr `json:"addr"` // of the new node
	Key    []byte     `json:"key"`  // its public one
	ID     string     `json:"id,omitempty"`
	Name   string     `json:"name,omitempty"` // counts with a token for several hosts

	Witness bool `json:"witness,omitempty"` // it asks for the certificate of a witness
}

type answer struct {
	signed
	Known json.RawMessage `json:"known,omitempty"` // what the new node should know of the cluster
	Error string          `json:"error,omitempty"`
}

const (
	maxMessage = 64 << 10
	joinLimit  = 10 * time.Second
	askLimit   = 2 * time.Second // until the host has said what it wants
)

// Gate answers the hosts that want to join. Known is what they are told about the cluster. Admit tells the cluster the
// fingerprint of a node's certificate, before the node receives it.
type Gate struct {
	Dir    string
	Known  any
	Admit  func(node, id, certificate string) error
	Vacant func(name string) error // says why a host cannot choose this name; nil: none can

	// Check can refuse a node, for example because another node has its address. witness reports that the node is
	// known to be a witness, whatever it asks for. Check may be nil.
	Check func(node, id string, addr netip.Addr) (witness bool, err error)
}

// Welcome answers one host that wants to join, and closes the connection.
func (g Gate) Welcome(conn net.Conn) (node string, err error) {
	defer conn.Close()
	conn.SetDeadline(time.Now().Add(askLimit))
	var q request
	if err := json.NewDecoder(io.LimitReader(conn, maxMessage)).Decode(&q); err != nil {
		return "", err
	}
	conn.SetDeadline(time.Now().Add(joinLimit))
	var a answer
	if node, err = a.fill(g, q); err != nil {
		a = answer{Error: err.Error()}
	}
	return node, errors.Join(err, json.NewEncoder(conn).Encode(a))
}

func (a *answer) fill(g Gate, q request) (node string, err error) {
	authority, err := LoadAuthority(g.Dir)
	if err != nil {
		return "", err
	}
	if len(q.Key) != 32 || !q.Addr.IsValid() {
		return "", errors.New("the request has no key, or no address")
	}
	if a.Known, err = json.Marshal(g.Known); err != nil {
		return "", err
	}
	return g.redeem(&q, func(node string) (err error) {
		var witness bool
		if g.Check != nil {
			if witness, err = g.Check(node, q.ID, q.Addr); err != nil {
				return err
			}
		}
		if a.signed, err = authority.sign(node, q.Addr, q.Key, witness || q.Witness); err != nil {
			return err
		}
		return g.Admit(node, q.ID, hashOf(a.Node))
	})
}

// Join has this host become a node, and writes its identity into a directory. addr is the node's address; without one
// that is where it reaches Token.Host from. dial connects to there. keep gets the address, and what that host tells of the cluster in
// JSON, before there is an identity.
func Join(ctx context.Context, dir string, t Token, addr netip.Addr, dial func(context.Context, string) (net.Conn, error), keep func(netip.Addr, []byte) error) error {
	ctx, cancel := context.WithTimeout(ctx, joinLimit)
	defer cancel()
	raw, err := dial(ctx, t.Host)
	if err != nil {
		return err
	}
	if !addr.IsValid() {
		from, err := netip.ParseAddrPort(raw.LocalAddr().String())
		if err != nil {
			return err
		}
		addr = from.Addr().Unmap()
	}
	defer raw.Close()
	defer context.AfterFunc(ctx, func() { raw.Close() })()
	conn := tls.Client(raw, t.config())
	public, private := newKey()
	if err := json.NewEncoder(conn).Encode(request{Secret: t.secret, Addr: addr, Key: public, ID: t.ID, Name: t.Node, Witness: t.Witness}); err != nil {
		return fmt.Errorf("%s: %w", t.Host, err)
	}
	var a answer
	if err := json.NewDecoder(io.LimitReader(conn, maxMessage)).Decode(&a); err != nil {
		return fmt.Errorf("read the response of %s: %w", t.Host, err)
	}
	if a.Error != "" {
		return fmt.Errorf("%s %w: %s", t.Host, ErrRefused, a.Error)
	}
	if hashOf(a.Authority) != t.hash {
		return fmt.Errorf("%s sent the certificate of a different CA", t.Host)
	}
	if err := keep(addr, a.Known); err != nil {
		return fmt.Errorf("read the cluster description from %s: %w", t.Host, err)
	}
	return save(dir, private, a.signed)
}

// ErrRefused is Join's when the cluster does not take the token.
var ErrRefused = errors.New("refused the request")

// Joining is the protocol of a host that has no identity yet.
const Joining = "hamgr-join"

// config trusts the authority that the token names, and no other.
func (t Token) config() *tls.Config {
	return &tls.Config{
		MinVersion: tls.VersionTLS13, NextProtos: []string{Joining},
		InsecureSkipVerify: true, // VerifyConnection does it: the authority is known by its hash only
		VerifyConnection: func(s tls.ConnectionState) error {
			roots := x509.NewCertPool()
			for _, c := range s.PeerCertificates[1:] {
				if subtle.ConstantTimeCompare([]byte(hashOf(c.Raw)), []byte(t.hash)) == 1 {
					roots.AddCert(c)
				}
			}
			host, _, err := net.SplitHostPort(t.Host)
			if err != nil {
				return err
			}
			if _, err := s.PeerCertificates[0].Verify(x509.VerifyOptions{Roots: roots, DNSName: host}); err != nil {
				return fmt.Errorf("%s does not belong to the cluster of this token: %w", t.Host, err)
			}
			return nil
		},
	}
}
