package command

import (
	"bufio"
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"regexp"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/internal/safetext"
)

// Times for people are in the zone of this process, which is the reader's, and name it: the host that wrote one may have
// another. JSON has RFC 3339 with an offset.
const (
	moment = "2006-01-02 15:04:05 MST"
	// exactly is for events, of which many may come in a second.
	exactly = "2006-01-02 15:04:05.000 MST"
)

var written = regexp.MustCompile(`\b\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d+)?(Z|[+-]\d\d:\d\d)`)

// ours puts the times in a text that a host has written into the reader's zone.
func ours(text string) string {
	return written.ReplaceAllStringFunc(text, func(s string) string {
		t, err := time.Parse(time.RFC3339, s)
		if err != nil {
			return s
		}
		return t.Local().Format(moment)
	})
}

// Print shows v as JSON, or by table.
func (a *App) Print(v any, table func(io.Writer)) error {
	if a.format == "json" {
		e := json.NewEncoder(jsonWriter{a.Out})
		e.SetIndent("", "  ")
		return e.Encode(v)
	}
	var text strings.Builder
	table(&text)
	_, err := io.WriteString(a.Out, safetext.Block(a.named(ours(text.String()))))
	return err
}

// JSON says that a script has asked.
func (a *App) JSON() bool { return a.format == "json" }

// Table aligns rows of cells under a head. An empty cell is shown as a dash.
func Table(w io.Writer, head string, rows [][]string) {
	t := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprintln(t, head)
	for _, r := range rows {
		for i, cell := range r {
			r[i] = singleLine(cmp.Or(cell, "-"))
		}
		fmt.Fprintln(t, strings.Join(r, "\t"))
	}
	t.Flush()
}

// terminal says whether a person is looking.
func terminal(w io.Writer) bool {
	return isTerminal(w) && os.Getenv("TERM") != "dumb"
}

// Confirmed gives a command the flag that skips the question of Confirm.
func Confirmed(c *cobra.Command) *cobra.Command {
	c.Flags().BoolP("yes", "y", false, "do not ask for confirmation")
	return c
}

// interactive says that there is a person to ask. Scripts and services have no terminal.
func interactive(cmd *cobra.Command) bool {
	yes, _ := cmd.Flags().GetBool("yes")
	return !yes && isTerminal(cmd.InOrStdin()) && isTerminal(cmd.ErrOrStderr())
}

// Confirm asks before a command loses data or interrupts guests.
func Confirm(cmd *cobra.Command, format string, args ...any) error {
	if !interactive(cmd) {
		return nil
	}
	fmt.Fprintf(safeWriter{cmd.ErrOrStderr()}, format+" Continue? [y/N] ", args...)
	answer := make(chan string, 1)
	go func() { // ends with the process, if nobody answers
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

// ConfirmOrYes is Confirm for what could harm a guest: scripts have to say --yes, too. Without it they get the question as an error, with this advice.
func ConfirmOrYes(cmd *cobra.Command, advice, format string, args ...any) error {
	if yes, _ := cmd.Flags().GetBool("yes"); yes || interactive(cmd) {
		return Confirm(cmd, format, args...)
	}
	return apiv1.Failure(apiv1.CodeRefused, advice, format, args...)
}

func isTerminal(stream any) bool {
	if safe, ok := stream.(safeWriter); ok {
		stream = safe.w
	}
	f, ok := stream.(*os.File)
	return ok && term.IsTerminal(int(f.Fd()))
}
