package main

import (
	"context"
	"encoding/json"
	"fmt"
	"net/netip"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/config"
	"github.com/hamgr/hamgr/hamgr/identity"
	"github.com/hamgr/hamgr/hamgr/transport"
	"github.com/hamgr/hamgr/internal/wait"
)

// oldAddressTimeout is how long the local daemon may take to add back an address that the host has just lost.
const oldAddressTimeout = 20 * time.Second

// createOwnToken creates a token that a manager can redeem at its own daemon, at its old address.
func createOwnToken(ctx context.Context, cfg config.Config) (string, error) {
	old, err := netip.ParseAddr(cfg.Addr)
	if err == nil {
		wait.Within(ctx, oldAddressTimeout, 200*time.Millisecond, func() bool {
			err = transport.Usable(old)
			return err == nil
		})
	}
	if err != nil {
		return "", apiv1.Failure(apiv1.CodeUnreachable, tokenAdvice(cfg.Node),
			"the local daemon is not running or could not keep the old address %s: %v", cfg.Addr, err)
	}
	t, err := identity.Invite(cfg.Identity, cfg.HeartbeatAddr(cfg.Addr), cfg.Node, time.Minute)
	if err != nil {
		return "", apiv1.Failure(apiv1.CodeRefused, tokenAdvice(cfg.Node), "%v", err)
	}
	return t.String(), nil
}

// readdress redeems a token for a certificate with the new address, and stores that address in the node's settings.
func readdress(ctx context.Context, cfg config.Config, token string, addr netip.Addr) error {
	t, err := identity.ParseToken(token)
	if err == nil && t.Node != cfg.Node {
		err = fmt.Errorf("the token is for %s, but this host is %s", t.Node, cfg.Node)
	}
	if err != nil {
		return apiv1.Failure(apiv1.CodeBadRequest, "", "%v", err)
	}
	if t.ID, err = config.NodeID(cfg.DataDir); err != nil {
		return err
	}
	err = identity.Join(ctx, cfg.Identity, t, addr, transport.DialPlain, func(addr netip.Addr, text []byte) error {
		var settings config.Known
		if err := json.Unmarshal(text, &settings); err != nil {
			return err
		}
		return config.Readdress(cfg.Identity, settings, addr.String())
	})
	if err != nil {
		return apiv1.Failure(apiv1.CodeUnreachable, tokenAdvice(cfg.Node), "%v", err)
	}
	return nil
}

// tokenAdvice is the advice for a host that cannot create its own token.
func tokenAdvice(node string) string {
	return "run hamgr token create " + node + " on another manager, and pass the token with --token"
}
