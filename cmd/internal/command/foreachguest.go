package command

import (
	"bytes"
	"cmp"
	"encoding/json"

	"github.com/spf13/cobra"
)

// ForEachGuest calls do for each guest in turn. It continues after a failure, and the first failure determines the exit
// code. With -o json, the results of several guests are printed as one list.
func (a *App) ForEachGuest(cmd *cobra.Command, guests []string, do func(a *App, guest string) error) error {
	if len(guests) == 1 {
		return do(a, guests[0])
	}
	results, status := []json.RawMessage{}, 0
	for _, guest := range guests {
		guestApp, result := *a, &bytes.Buffer{}
		if a.JSON() {
			guestApp.Out = result
		}
		err := do(&guestApp, guest)
		if cmd.Context().Err() != nil {
			return cmp.Or(err, cmd.Context().Err())
		}
		if err != nil {
			status = cmp.Or(status, a.Fail(err, cmd.CommandPath()))
		} else if result.Len() > 0 {
			results = append(results, result.Bytes())
		}
	}
	return a.Finish(results, status)
}
