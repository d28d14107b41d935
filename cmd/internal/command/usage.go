package command

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/hamgr/hamgr/hamgr/apiv1"
)

// cobra has no error types, so its usage errors can only be recognized by their text.
var (
	argumentCount  = regexp.MustCompile(`^(?:accepts|requires)\D*(\d+)\D.*received (\d+)$`)
	unknownCommand = regexp.MustCompile(`^unknown command ("(?:[^"\\]|\\.)*") for `)
	exclusiveFlags = regexp.MustCompile(`none of the others can be; \[(.*)\] were all set$`)
	requiredFlags  = regexp.MustCompile(`^required flag\(s\) "(.*)" not set$`)
)

// expectedValue describes the valid values of each flag type.
var expectedValue = map[string]string{
	"bool":     "true or false",
	"duration": "a duration with a unit, such as 500ms, 30s, 10m, 2h or 7d",
	"float64":  "a number",
	"int":      "a whole number",
	"int64":    "a whole number",
	"uint":     "a whole number that is not negative",
	"uint64":   "a whole number that is not negative",
}

// plainUsageError rewords an error that cobra or pflag returned for command c. Other errors are returned unchanged.
func plainUsageError(c *cobra.Command, err error) error {
	if e, ok := errors.AsType[*pflag.InvalidValueError](err); ok {
		kind := e.GetFlag().Value.Type()
		want := "must be " + expectedValue[kind]
		if expectedValue[kind] == "" {
			want = strings.TrimPrefix(rootCause(e).Error(), "value ")
		} else if outOfRange(kind, e.GetValue()) {
			want = "out of range"
		}
		return fmt.Errorf("invalid --%s %q: %s", e.GetFlag().Name, e.GetValue(), want)
	}

	if e, ok := errors.AsType[*pflag.ValueRequiredError](err); ok {
		return fmt.Errorf("--%s requires a value", e.GetFlag().Name)
	}
	if e, ok := errors.AsType[*pflag.NotExistError](err); ok && e.GetSpecifiedShortnames() == "" {
		return withHint(err.Error(), apiv1.DidYouMean("--"+e.GetSpecifiedName(), flagNames(c)))
	}
	if _, coded := errors.AsType[*apiv1.Error](err); coded {
		return err
	}

	text := err.Error()
	if m := argumentCount.FindStringSubmatch(text); m != nil {
		bound, _ := strconv.Atoi(m[1])
		given, _ := strconv.Atoi(m[2])
		if given < bound {
			return fmt.Errorf("missing argument; usage: %s", c.UseLine())
		}
		return withHint("too many arguments; usage: "+c.UseLine(), listHint(c))
	}
	if m := unknownCommand.FindStringSubmatch(text); m != nil {
		return unknownWord(c, m[1])
	}
	if m := exclusiveFlags.FindStringSubmatch(text); m != nil {
		return fmt.Errorf("--%s cannot be used together", strings.ReplaceAll(m[1], " ", " and --"))
	}
	if m := requiredFlags.FindStringSubmatch(text); m != nil {
		return fmt.Errorf("missing required flag --%s", strings.ReplaceAll(m[1], `", "`, " and --"))
	}
	return err
}

// outOfRange reports whether a value is a number that does not fit its type of flag. pflag's error does not tell.
func outOfRange(kind, value string) bool {
	var err error
	switch kind {
	case "int", "int64":
		_, err = strconv.ParseInt(value, 0, 64)
	case "uint", "uint64":
		_, err = strconv.ParseUint(value, 0, 64)
	}
	return errors.Is(err, strconv.ErrRange)
}

// unknownWord reports a quoted word that is neither a subcommand nor an argument of c.
func unknownWord(c *cobra.Command, quoted string) error {
	if !c.HasSubCommands() {
		return withHint("unexpected argument "+quoted+"; usage: "+c.UseLine(), listHint(c))
	}
	var names []string
	for _, sub := range c.Commands() {
		if sub.IsAvailableCommand() {
			names = append(append(names, sub.Name()), sub.Aliases...)
		}
	}
	word := strings.Trim(quoted, `"`)
	hint := cmp.Or(synonymHint(c, word), apiv1.DidYouMean(word, names))
	similar := slices.DeleteFunc(c.SuggestionsFor(word), func(name string) bool {
		return slices.Contains(destructive, name)
	})
	if len(similar) > 0 {
		hint = cmp.Or(hint, "did you mean "+strings.Join(similar, " or ")+"?")
	}
	return withHint("unknown command "+quoted, hint)
}

// listHint says how to pass several values, if a flag that takes them was given. Values after a space become arguments.
func listHint(c *cobra.Command) (hint string) {
	c.Flags().Visit(func(f *pflag.Flag) {
		switch f.Value.Type() {
		case "stringSlice":
			hint = "separate the values of --" + f.Name + " with commas, without spaces"
		case "stringArray":
			hint = "repeat --" + f.Name + " for each value"
		}
	})
	return hint
}

func withHint(problem, hint string) error {
	if hint == "" {
		return errors.New(problem)
	}
	return errors.New(problem + "; " + hint)
}

func flagNames(c *cobra.Command) (names []string) {
	c.Flags().VisitAll(func(f *pflag.Flag) {
		if !f.Hidden {
			names = append(names, "--"+f.Name)
		}
	})
	return names
}

func rootCause(err error) error {
	for errors.Unwrap(err) != nil {
		err = errors.Unwrap(err)
	}
	return err
}

// destructive lists the commands that can discard data or disturb a guest. They are suggested only for a near miss of
// their own name, and never because another word resembles them.
var destructive = []string{
	"restore", "rollback", "release", "failover", "chaos", "recover", "remove", "revoke", "prune",
}
