package identity

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/hkdf"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"strings"

	"github.com/hamgr/hamgr/internal/durable"
)

// A witness stores the Raft log, and as the leader it relays guest definitions between hosts. Hosts therefore seal
// (encrypt and authenticate) each definition with the host key, which no witness has. The host key is derived from
// the CA key, so the managers need not agree on it. The other hosts fetch it from a manager.

const (
	sealedPrefix = "hamgr-sealed:"
	hostKeySize  = 32
)

// ErrNoHostKey means that this node has neither the host key nor the CA key from which it is derived.
var ErrNoHostKey = errors.New("this node does not have the key for guest definitions yet")

// storedHostKey is the content of hostKeyFile. It names the CA, so that a key left by an earlier cluster is ignored.
type storedHostKey struct {
	Authority string `json:"authority"`
	Key       []byte `json:"key"`
}

// IsSealed reports whether text is a result of Seal.
func IsSealed(text string) bool { return strings.HasPrefix(text, sealedPrefix) }

// HostKey returns the key that seals guest definitions. Errors: ErrNoHostKey.
func (i *Identity) HostKey() ([]byte, error) {
	if i == nil || i.dir == "" {
		return nil, ErrNoHostKey
	}
	// The CA key is tried first: DeleteAuthority stores the host key before it deletes the CA key.
	a, caErr := LoadAuthority(i.dir)
	if caErr == nil {
		return hkdf.Key(sha256.New, a.key.Seed(), nil, "hamgr guest definitions", hostKeySize)
	}
	var stored storedHostKey
	err := durable.ReadJSON(filepath.Join(i.dir, hostKeyFile), &stored)
	switch {
	case err == nil && stored.Authority == i.ClusterID():
		return stored.Key, nil
	case err != nil && !errors.Is(err, fs.ErrNotExist):
		return nil, fmt.Errorf("read the key for guest definitions: %w", err)
	case !errors.Is(caErr, ErrNoAuthority):
		return nil, caErr
	}
	return nil, ErrNoHostKey
}

// SaveHostKey stores a key that HostKey has returned on another host.
func (i *Identity) SaveHostKey(key []byte) error {
	if len(key) != hostKeySize {
		return fmt.Errorf("store the key for guest definitions: got %d bytes, want %d", len(key), hostKeySize)
	}
	if err := durable.ReplaceJSON(filepath.Join(i.dir, hostKeyFile), storedHostKey{i.ClusterID(), key}); err != nil {
		return fmt.Errorf("store the key for guest definitions: %w", err)
	}
	return nil
}

// DeleteHostKey removes the stored host key, if there is one.
func (i *Identity) DeleteHostKey() error { return remove(i.dir, hostKeyFile) }

// Seal encrypts the definition of a guest. Empty and already sealed text is returned unchanged. Errors: ErrNoHostKey.
func (i *Identity) Seal(guest, definition string) (string, error) {
	if definition == "" || IsSealed(definition) {
		return definition, nil
	}
	aead, err := i.aead()
	if err != nil {
		return "", fmt.Errorf("encrypt the definition of %s: %w", guest, err)
	}
	return sealedPrefix + base64.StdEncoding.EncodeToString(aead.Seal(nil, nil, []byte(definition), []byte(guest))), nil
}

// Unseal reverses Seal. Text that is not sealed is returned unchanged. Errors: ErrNoHostKey.
func (i *Identity) Unseal(guest, text string) (string, error) {
	encoded, sealed := strings.CutPrefix(text, sealedPrefix)
	if !sealed {
		return text, nil
	}
	aead, err := i.aead()
	if err != nil {
		return "", fmt.Errorf("decrypt the definition of %s: %w", guest, err)
	}

	data, err := base64.StdEncoding.DecodeString(encoded)
	if err != nil {
		return "", fmt.Errorf("decrypt the definition of %s: %w", guest, err)
	}
	data, err = aead.Open(nil, nil, data, []byte(guest))
	if err != nil {
		return "", fmt.Errorf("decrypt the definition of %s: %w", guest, err)
	}
	return string(data), nil
}

func (i *Identity) aead() (cipher.AEAD, error) {
	key, err := i.HostKey()
	if err != nil {
		return nil, err
	}
	block, err := aes.NewCipher(key)
	if err != nil {
		return nil, err
	}
	return cipher.NewGCMWithRandomNonce(block)
}
