package main

import (
	"github.com/spf13/cobra"

	"github.com/hamgr/hamgr/cmd/internal/command"
	"github.com/hamgr/hamgr/cmd/internal/member"
	"github.com/hamgr/hamgr/hamgr/config"
	"github.com/hamgr/hamgr/hamgr/identity"
)

func (a *app) token() *cobra.Command {
	return command.Group(&cobra.Command{
		Use: "token", Short: "Manage the tokens with which nodes join the cluster",
		Long: `Manage join tokens. Treat them like root passwords, because a host that joins controls the cluster. A
token is stored on the manager that created it, and is valid only while that host is a manager.`,
	}, a.createToken(), a.listTokens(), a.revokeTokens())
}

// loadTokens returns the configuration and the valid tokens of a host that has the CA key.
func loadTokens(l *member.Local) (config.Config, []identity.TokenInfo, error) {
	cfg, err := l.Configuration()
	if err != nil {
		return cfg, nil, err
	}
	if _, err := identity.LoadAuthority(cfg.Identity); err != nil {
		return cfg, nil, noAuthority(cfg, err)
	}
	tokens, err := identity.Tokens(cfg.Identity)
	return cfg, tokens, err
}
