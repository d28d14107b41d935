package command

import "github.com/spf13/cobra"

func (a *App) monitor() *cobra.Command {
	return Group(&cobra.Command{
		Use: "monitor", Short: "Receive reports about failing hosts from external monitors",
	}, a.relayEvents())
}

// event is the earlier name of monitor. It was easily confused with events.
func (a *App) event() *cobra.Command {
	c := a.monitor()
	c.Use, c.Hidden = "event", true
	c.AddCommand(a.sendEvent())
	return c
}
