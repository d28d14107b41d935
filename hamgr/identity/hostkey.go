package identity

import (
	"crypto/hkdf"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"

	"github.com/hamgr/hamgr/internal/durable"
)

// ErrNoHostKey means that this node has neither the host key nor the CA key from which it is derived.
var ErrNoHostKey = errors.New("this node does not have the key for guest definitions yet")

// storedHostKey is the content of hostKeyFile. It names the CA, so that a key left by an earlier cluster is ignored.
type storedHostKey struct {
	Authority string `json:"authority"`
	Key       []byte `json:"key"`
}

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
