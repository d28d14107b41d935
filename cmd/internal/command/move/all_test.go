package move_test

import (
	"github.com/hamgr/hamgr/cmd/internal/command/all"
	"github.com/hamgr/hamgr/cmd/internal/command/move"
)

func init() { move.AllCommands = all.Commands }
