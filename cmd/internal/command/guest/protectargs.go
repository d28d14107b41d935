package guest

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/hamgr/hamgr/cmd/internal/command"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/internal/unbuffered"
)

// listFlag is a flag with comma-separated values that remembers its places among the arguments. If its values are
// separated by spaces instead, all but the first arrive as names of guests.
type listFlag struct {
	pflag.Value
	flags         *pflag.FlagSet
	name, example string
	places        []int // for each use of the flag, the number of arguments before it
}

// trackList wraps a flag of c in a listFlag. example is a valid value with several items.
func trackList(c *cobra.Command, name, example string) *listFlag {
	f := c.Flags().Lookup(name)
	l := &listFlag{Value: f.Value, flags: c.Flags(), name: name, example: example}
	f.Value, f.DefValue = l, "" // The help would show the default [] of a type that pflag does not know.
	return l
}

func (l *listFlag) Set(text string) error {
	l.places = append(l.places, l.flags.NArg())
	return l.Value.Set(text)
}

// strays returns the arguments that may have been meant as further values of the flag. Such an argument is the first
// after the flag. Either the guests were named before the flag, or it does not look like a guest.
func (l *listFlag) strays(args []string) (list []string) {
	for _, i := range l.places {
		if i < len(args) && (i > 0 || l.name == "unbuffered" && looksLikeTraffic(args[i])) {
			list = append(list, args[i])
		}
	}
	return list
}

// looksLikeTraffic reports whether text is an entry of --unbuffered, or the dash of a range.
func looksLikeTraffic(text string) bool {
	_, err := unbuffered.Parse([]string{strings.Trim(text, ",")})
	return err == nil || text == "-"
}

// checkGuests checks the arguments of hamgr protect for several guests, before any of them is changed. The options need
// no such check, because the cluster rejects an invalid one for every guest.
func (a *app) checkGuests(cmd *cobra.Command, guests, after []string, lists ...*listFlag) error {
	for _, guest := range guests {
		if slices.Contains(after, guest) {
			return apiv1.Failure(apiv1.CodeBadRequest, "protect it with a separate command, without --after",
				"nothing was changed: %s cannot start after itself", guest)
		}
	}

	inv, lookupErr := a.Inventory(cmd.Context())
	var doubts []string
	for _, l := range lists {
		advice := fmt.Sprintf("write a list with commas and without spaces, as in --%s %s", l.name, l.example)
		for _, arg := range l.strays(guests) {
			switch {
			case slices.Contains(inv.Guests, arg):
				doubts = append(doubts, fmt.Sprintf("%s is treated as a guest to protect, not as a value of --%s; %s",
					arg, l.name, advice))
			case lookupErr != nil:
				return apiv1.Failure(apiv1.CodeUnreachable, advice,
					"nothing was changed: cannot tell whether %q is a guest or belongs to --%s: %v", arg, l.name, lookupErr)
			default:
				return apiv1.Failure(apiv1.CodeBadRequest, advice,
					"nothing was changed: %q is not part of --%s, and no host has reported such a guest", arg, l.name)
			}
		}
	}

	// A guest that may be on an unreachable host must not keep the others from being protected.
	if lookupErr == nil && inv.AllHostsAreUp() {
		if err := a.checkUnlisted(cmd.Context(), inv, guests); err != nil {
			return err
		}
	}
	if len(doubts) == 0 {
		return nil
	}
	for _, doubt := range doubts {
		fmt.Fprintln(a.ErrOut, "warning:", doubt)
	}
	return command.Confirm(cmd, "The options will apply to %s.", strings.Join(guests, ", "))
}

// checkUnlisted returns an error if some of the guests certainly do not exist. The inventory silently omits a host that
// is slow or fails, so the leader has to confirm each name that is missing from it.
func (a *app) checkUnlisted(ctx context.Context, inv command.Inventory, guests []string) error {
	var problems []*apiv1.Error
	for _, guest := range guests {
		if slices.Contains(inv.Guests, guest) {
			continue
		}
		_, err := a.Client().CheckPlanStep(ctx, apiv1.PlanStep{Guest: guest, Protect: &apiv1.ProtectRequest{Domain: guest}})
		if command.ExitCode(err) == command.ExitNotFound {
			problems = append(problems, apiv1.AsError(err))
		}
		// If one name cannot be checked, the others would only wait for the same host.
		unknown := command.HasCode(err, apiv1.CodeFailed) || command.ExitCode(err) == command.ExitUnreachable
		if unknown || len(problems) == maxPlanProblems {
			break
		}
	}
	return planError(problems)
}
