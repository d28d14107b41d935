package command

import (
	"runtime"
	"runtime/debug"

	"github.com/spf13/cobra"
)

// Version returns the release, or otherwise the commit from which the program was built.
func (a *App) Version() string {
	if a.Release != "" {
		return a.Release
	}
	info, _ := debug.ReadBuildInfo()
	if info == nil {
		return "unknown"
	}
	for _, s := range info.Settings {
		if s.Key == "vcs.revision" && len(s.Value) >= 12 {
			return s.Value[:12]
		}
	}
	return info.Main.Version
}

func (a *App) version() *cobra.Command {
	return &cobra.Command{
		Use: "version", Short: "Print the version", Args: cobra.NoArgs, Example: "  hamgr version",
		RunE: func(*cobra.Command, []string) error {
			v := map[string]string{"version": a.Version(), "go": runtime.Version()}
			return a.Printf(v, "%s %s (%s)\n", a.ProgramName(), v["version"], v["go"])
		},
	}
}
