// Package inside is compiled into hamgr's commands by test/surface. It prints the facts that are known only at run
// time, one on each line.
package inside

import (
	"context"
	"fmt"
	"os"
	"reflect"
	"regexp"
	"runtime"
	"strings"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// Commands replaces (*cobra.Command).ExecuteContext. It prints the tree of commands, and exits. Lines that start with
// "at" give the position of a command's code.
func Commands(_ context.Context, root *cobra.Command) error {
	root.InitDefaultHelpCmd()
	root.InitDefaultCompletionCmd()
	root.InitDefaultVersionFlag()
	commands(root)
	if err := printReport(root); err != nil {
		return err
	}
	os.Exit(0)
	return nil
}

func commands(c *cobra.Command) {
	path := c.CommandPath()
	fmt.Println("command", path)
	for _, name := range c.Aliases {
		fmt.Println("command", strings.TrimSuffix(path, c.Name())+name)
	}
	c.InheritedFlags() // This adds them to c.Flags.
	c.Flags().VisitAll(func(f *pflag.Flag) {
		fmt.Printf("flag %s --%s: %s\n", path, f.Name, f.Value.Type())
		if f.Shorthand != "" {
			fmt.Printf("flag %s -%s: --%s\n", path, f.Shorthand, f.Name)
		}
	})
	if c.RunE != nil {
		code := runtime.FuncForPC(reflect.ValueOf(c.RunE).Pointer())
		file, line := code.FileLine(code.Entry())
		position := fmt.Sprintf("%s:%d", file, line)
		if method, ok := strings.CutSuffix(code.Name(), "-fm"); ok { // A method value has no position.
			position = method
		}
		fmt.Printf("at\t%s\t%s\n", path, position)
	}
	for _, sub := range c.Commands() {
		commands(sub)
	}
}

var described = regexp.MustCompile(`^Desc\{fqName: "(.*?)", help: ("(?:[^"\\]|\\.)*"), .*variableLabels: \{(.*)\}\}$`)

// Metrics prints a package's metrics.
func Metrics(list ...*prometheus.Desc) {
	for _, d := range list {
		m := described.FindStringSubmatch(d.String())
		fmt.Println("metric", m[1])
		noteMetric(m[1], m[2], m[3])
		for label := range strings.SplitSeq(m[3], ",") {
			if label != "" {
				fmt.Printf("metric %s{%s}\n", m[1], label)
			}
		}
	}
}

// Codes prints the HTTP status and the exit code for each error code.
func Codes(m any) {
	for i := reflect.ValueOf(m).MapRange(); i.Next(); {
		report.Errors = append(report.Errors, ErrorCode{i.Key().String(), int(i.Value().FieldByName("HTTP").Int())})
		fmt.Printf("error %s, HTTP status: %v\n", i.Key(), i.Value().FieldByName("HTTP"))
		fmt.Printf("error %s, exit code: %v\n", i.Key(), i.Value().FieldByName("Exit"))
	}
}
