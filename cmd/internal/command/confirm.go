package command

import (
	"bufio"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/hamgr/hamgr/hamgr/apiv1"
)

// WithYesFlag adds the --yes flag, which skips the prompt of Confirm, and returns c.
func WithYesFlag(c *cobra.Command) *cobra.Command {
	c.Flags().BoolP("yes", "y", false, "do not ask for confirmation")
	return c
}

// Yes reports whether --yes was given.
func Yes(cmd *cobra.Command) bool {
	yes, _ := cmd.Flags().GetBool("yes")
	return yes
}

// Interactive reports whether the command should prompt: it runs on a terminal, and --yes was not given.
func Interactive(cmd *cobra.Command) bool {
	return !Yes(cmd) && IsTerminal(cmd.InOrStdin()) && IsTerminal(cmd.ErrOrStderr())
}

// Confirm prompts before a command loses data or interrupts guests, and returns an error if the user declines. Without
// a terminal or with --yes, it returns nil.
func Confirm(cmd *cobra.Command, format string, args ...any) error {
	if !Interactive(cmd) {
		return nil
	}
	fmt.Fprintf(SafeWriter{W: cmd.ErrOrStderr()}, format+" Continue? [y/N] ", args...)
	answer := make(chan string, 1)
	go func() { // if the command is interrupted, this goroutine blocks until the process exits
		line, _ := bufio.NewReader(cmd.InOrStdin()).ReadString('\n')
		answer <- strings.TrimSpace(line)
	}()
	select {
	case <-cmd.Context().Done():
		return cmd.Context().Err()
	case text := <-answer:
		if strings.EqualFold(text, "y") || strings.EqualFold(text, "yes") {
			return nil
		}
		return apiv1.Failure(apiv1.CodeFailed, "", "cancelled; nothing was changed")
	}
}

// ConfirmOrYes is like Confirm, but for actions that could harm a guest. Without a terminal and without --yes, it does
// not proceed, but returns the prompt as an error, with the given advice.
func ConfirmOrYes(cmd *cobra.Command, advice, format string, args ...any) error {
	if Yes(cmd) || Interactive(cmd) {
		return Confirm(cmd, format, args...)
	}
	return apiv1.Failure(apiv1.CodeRefused, advice, format, args...)
}
