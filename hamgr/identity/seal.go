package identity

import (
	"crypto/aes"
	"crypto/cipher"
	"encoding/base64"
	"fmt"
	"strings"
)

// A witness stores the Raft log, and as the leader it relays guest definitions between hosts. Hosts therefore seal
// (encrypt and authenticate) each definition with the host key, which no witness has. The host key is derived from
// the CA key, so the managers need not agree on it. The other hosts fetch it from a manager.

const (
	sealedPrefix = "hamgr-sealed:"
	hostKeySize  = 32
)

// IsSealed reports whether text is a result of Seal.
func IsSealed(text string) bool { return strings.HasPrefix(text, sealedPrefix) }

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
