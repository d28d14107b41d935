package inside

import (
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// ReportPrefix starts the line of output that contains a Report as JSON.
const ReportPrefix = "report\t"

// Report contains the facts for docs/reference that are only known inside a running program.
type Report struct {
	Root       Command
	Metrics    []Metric
	Errors     []ErrorCode
	Severities map[string]string // by alarm type
}

// Command is the help of a visible command.
type Command struct {
	Path, Usage, Short, Long, Example string
	Group                             string // its heading in the help of its parent; may be empty
	Aliases                           []string
	Flags                             []Flag    // without those that it inherits
	Commands                          []Command // by group
}

// Flag is a visible flag. Value is the placeholder for its argument, and is empty for a switch.
type Flag struct {
	Name, Shorthand, Value, Default, Usage string
}

// Metric describes a Prometheus metric.
type Metric struct {
	Name, Help string
	Labels     []string
}

// ErrorCode is an error code of the API with its HTTP status.
type ErrorCode struct {
	Code   string
	Status int
}

var report Report

// Severities records the severity of each alarm type.
func Severities(byType map[string]string) { report.Severities = byType }

func noteMetric(name, quotedHelp, labels string) {
	help, err := strconv.Unquote(quotedHelp)
	if err != nil {
		help = quotedHelp
	}
	report.Metrics = append(report.Metrics, Metric{name, help, strings.Fields(strings.ReplaceAll(labels, ",", " "))})
}

func printReport(root *cobra.Command) error {
	report.Root = describe(root)
	text, err := json.Marshal(report)
	if err != nil {
		return fmt.Errorf("encode the report of %s: %w", root.Name(), err)
	}
	fmt.Printf("%s%s\n", ReportPrefix, text)
	return nil
}

func describe(c *cobra.Command) Command {
	out := Command{
		Path: c.CommandPath(), Usage: c.UseLine(), Aliases: c.Aliases,
		Short: c.Short, Long: c.Long, Example: c.Example, Group: c.GroupID,
	}
	c.LocalFlags().VisitAll(func(f *pflag.Flag) {
		if f.Hidden {
			return
		}
		value, usage := pflag.UnquoteUsage(f)
		out.Flags = append(out.Flags, Flag{
			Name: f.Name, Shorthand: f.Shorthand, Value: value, Default: f.DefValue, Usage: usage,
		})
	})
	for _, group := range append(slices.Clone(c.Groups()), &cobra.Group{}) {
		for _, sub := range c.Commands() {
			if sub.IsAvailableCommand() && sub.GroupID == group.ID {
				out.Commands = append(out.Commands, describe(sub))
			}
		}
	}
	return out
}
