package identity

import (
	"crypto/tls"
	"crypto/x509"
	"slices"
)

// witnessUnit is the organizational unit in the subject of a witness's certificate.
const witnessUnit = "witness"

// Credential is what a verified certificate says about its owner.
type Credential struct {
	Name        string // a node's name, or role/name for a user
	Fingerprint string
	Witness     bool // the certificate was issued to a witness; older certificates do not say so
}

// CredentialOf returns the credential of the other end of a connection.
func CredentialOf(s tls.ConnectionState) Credential {
	c := Credential{Name: Peer(s), Fingerprint: Fingerprint(s)}
	c.Witness = c.Name != "" && isWitness(s.PeerCertificates[0])
	return c
}

// Credential returns the credential that this identity presents to others.
func (i *Identity) Credential() Credential {
	return Credential{Name: i.Name, Fingerprint: i.Certificate, Witness: isWitness(i.cert.Leaf)}
}

func isWitness(cert *x509.Certificate) bool {
	return slices.Contains(cert.Subject.OrganizationalUnit, witnessUnit)
}

// Standing is how far a node trusts a certificate that the cluster's CA has signed.
type Standing int

// The standings, from least to most trusted.
const (
	// Refused is a certificate that was revoked or replaced, or that the cluster does not know.
	Refused Standing = iota
	// Unconfirmed is a certificate that this node does not know, at a time when its knowledge may be out of date. The
	// owner may be a leader that joined while this node was down, so it can use Raft.
	Unconfirmed
	// Unregistered belongs to a configured node for which the cluster has no certificate yet. That happens when a
	// cluster starts, and after the managers have lost their logs.
	Unregistered
	// Witness is the current certificate of a witness.
	Witness
	// Member is the current certificate of a host or a user.
	Member
)
