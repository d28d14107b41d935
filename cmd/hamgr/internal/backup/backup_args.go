package backup

import (
	"errors"
	"slices"

	"github.com/spf13/cobra"
)

func argsBeforeDash(cmd *cobra.Command, args []string) []string {
	if n := cmd.ArgsLenAtDash(); n >= 0 {
		return args[:n]
	}
	return args
}

func checkGuestAndDirectory(args []string) error {
	if len(args) != 2 || args[0] == "" || args[1] == "" {
		return errors.New("expected two arguments: the guest and the backup directory")
	}
	return nil
}

func (j *backupJob) checkArguments(cmd *cobra.Command, args []string) error {
	if err := j.checkProgram(cmd, args); err != nil {
		return err
	}
	// The timers pass an empty directory until they are configured. See reportNoDirectory.
	if n := len(args); n > 0 && args[n-1] == "" && cmd.Flags().Changed("once-per") {
		args = append(args[:n-1:n-1], ".")
	}
	if !j.all {
		return checkGuestAndDirectory(argsBeforeDash(cmd, args))
	}
	return j.checkGuestsAndDirectory(args)
}

func (j *backupJob) checkGuestsAndDirectory(args []string) error {
	switch empty := slices.Contains(args, ""); {
	case j.all && (len(args) != 1 || empty):
		return errors.New("with --all, the only argument is the backup directory")
	case !j.all && (len(args) < 2 || empty):
		return errors.New("expected one or more guests, and then the backup directory")
	}
	return nil
}

func (j *backupJob) checkProgram(cmd *cobra.Command, args []string) error {
	if hasProgram := len(argsBeforeDash(cmd, args)) < len(args); hasProgram != (j.socket != "") {
		return errors.New("--nbd and a program after -- must be used together")
	}
	return nil
}

func (j *backupJob) complete(cmd *cobra.Command, args []string, text string) ([]string, cobra.ShellCompDirective) {
	if len(args) > 0 || j.all {
		return nil, cobra.ShellCompDirectiveFilterDirs
	}
	return j.CompleteProtected(cmd, args, text)
}
