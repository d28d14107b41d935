package member

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"
	"os"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/config"
	"github.com/hamgr/hamgr/hamgr/identity"
	"github.com/hamgr/hamgr/hamgr/serve"
	"github.com/hamgr/hamgr/hamgr/transport"
	"github.com/hamgr/hamgr/internal/safepath"
)

// join redeems the token, and stores the node's certificate and the settings that it receives from the cluster.
func join(
	ctx context.Context, cfg config.Config, token identity.Token, witness bool,
) (settings config.Known, err error) {
	if err := CheckNotMember(cfg); err != nil {
		return settings, err
	}
	addr, err := Address(ctx, cfg, token.Host)
	if err != nil {
		return settings, err
	}

	err = identity.MakeDir(cfg.Identity)
	if err == nil {
		err = unix.Access(cfg.Identity, unix.W_OK)
	}
	if err != nil { // checked first, because the token can be used only once
		return settings, apiv1.Failure(apiv1.CodeRefused, "run it as root",
			"%s cannot be written: %v", cfg.Identity, err)
	}

	token.Witness = witness
	// The callback receives the cluster's settings as JSON.
	err = identity.Join(ctx, cfg.Identity, token, addr, transport.DialPlain, func(addr netip.Addr, text []byte) error {
		if err := json.Unmarshal(text, &settings); err != nil {
			return err
		}
		settings.Node, settings.Addr, settings.Witness = token.Node, addr.String(), witness
		return config.WriteKnown(cfg.Identity, settings)
	})
	if errors.Is(err, identity.ErrRefused) {
		return settings, apiv1.Failure(apiv1.CodeRefused,
			"a failed join does not use up the token; to get a new one, run hamgr token create on a manager", "%v", err)
	}
	if err != nil {
		return settings, apiv1.Failure(apiv1.CodeUnreachable,
			"check that hamgr is running there, and that its port is open", "%v", err)
	}

	id, err := identity.Load(cfg.Identity)
	if err != nil || witness || !id.Credential().Witness {
		return settings, err
	}
	settings.Witness = true // the token was created with --witness
	return settings, config.WriteKnown(cfg.Identity, settings)
}

// CheckNotMember returns an error if this machine is a node of a cluster, or still has the Raft log of one. It
// also refuses a directory for the keys that another user has prepared.
func CheckNotMember(cfg config.Config) error {
	if err := safepath.RefusePlanted(cfg.Identity); err != nil {
		return fmt.Errorf("identity: %w", err)
	}
	raftDir := serve.RaftDir(cfg.DataDir)
	if identity.Exists(cfg.Identity) {
		return apiv1.Failure(apiv1.CodeConflict,
			"to join another cluster, stop hamgr and remove "+cfg.Identity+" and "+raftDir,
			"this host is already part of a cluster")
	}
	if _, err := os.Stat(raftDir); err == nil {
		return apiv1.Failure(apiv1.CodeConflict,
			"remove "+raftDir+"; to keep its protection policies, first run hamgr state save --data "+
				cfg.DataDir+" FILE",
			"this host still has the Raft log of an earlier cluster")
	}
	return nil
}
