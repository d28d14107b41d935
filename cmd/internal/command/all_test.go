package command_test

import (
	"github.com/hamgr/hamgr/cmd/internal/command"
	"github.com/hamgr/hamgr/cmd/internal/command/all"
)

func init() { command.AllCommands = all.Commands }
