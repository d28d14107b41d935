package identity

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"
)

// This file lists and revokes join tokens. For each token that a manager creates, it stores an invitation in its
// identity directory (dir). The key of an invitation is the hash of the token's secret, and the start of that hash is
// the token's ID.

// tokenIDLength is the number of characters of a secret's hash that identify a token.
const tokenIDLength = 12

// ErrUnknownToken means that this host has no valid token with the given ID.
var ErrUnknownToken = errors.New("no such token on this host")

// TokenInfo describes a valid token, without its secret.
type TokenInfo struct {
	ID        string    `json:"id"`
	Node      string    `json:"node,omitempty"` // empty if each host chooses its name
	Witness   bool      `json:"witness,omitempty"`
	Remaining int       `json:"remaining"` // how many more nodes can join
	Joined    []string  `json:"joined,omitempty"`
	Expires   time.Time `json:"expires"`
}

// PublicID identifies the token in Tokens and RevokeTokens. It reveals nothing about the secret.
func (t Token) PublicID() string { return hashOf([]byte(t.secret))[:tokenIDLength] }

// Tokens lists the valid tokens that this host has created, in the order in which they expire.
func Tokens(dir string) ([]TokenInfo, error) {
	all, err := readInvitations(dir)
	list := []TokenInfo{}
	for key, inv := range all {
		if time.Now().After(inv.Expires) {
			continue
		}
		info := TokenInfo{ID: tokenID(key), Node: inv.Node, Witness: inv.Witness, Remaining: 1, Expires: inv.Expires}
		if inv.Node == AnyName { // a token for several hosts
			info.Node, info.Remaining, info.Joined = "", inv.Hosts-len(inv.Joined), inv.Joined
		}
		list = append(list, info)
	}
	slices.SortFunc(list, func(a, b TokenInfo) int {
		return cmp.Or(a.Expires.Compare(b.Expires), cmp.Compare(a.ID, b.ID))
	})
	return list, err
}

// RevokeTokens invalidates the tokens with the given IDs: either all of them or none. Errors: ErrUnknownToken.
func RevokeTokens(dir string, ids ...string) error {
	return changeInvitations(dir, func(all map[string]invitation) error {
		for _, id := range slices.Compact(slices.Sorted(slices.Values(ids))) {
			before := len(all)
			maps.DeleteFunc(all, func(key string, _ invitation) bool { return tokenID(key) == id })
			if len(all) == before {
				return fmt.Errorf("%w: %.*q", ErrUnknownToken, tokenIDLength, id)
			}
		}
		return nil
	})
}

func tokenID(key string) string { return key[:min(len(key), tokenIDLength)] }
