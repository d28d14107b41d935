package command

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"strings"
	"text/tabwriter"
	"unicode"
	"unicode/utf16"

	"github.com/hamgr/hamgr/hamgr/client"
	"github.com/hamgr/hamgr/internal/safetext"
)

// Print prints the result of a command: v with -o json, and otherwise what table writes. The text is made safe for a
// terminal, and its timestamps and command names are adapted to this machine. In a terminal, long lines are wrapped.
func (a *App) Print(v any, table func(io.Writer)) error {
	if a.JSON() {
		return a.PrintJSON(v, "  ")
	}
	p := &page{app: a, columns: terminalWidth(a.Out)}
	table(p)
	_, err := io.WriteString(a.Out, fit(p.adapt(p.String()), p.columns))
	return err
}

// page collects the text of Print.
type page struct {
	strings.Builder
	app     *App
	columns int // 0 if lines are not wrapped
}

func (p *page) adapt(text string) string {
	return safetext.Block(p.app.WithProgramName(LocalizeTimes(text)))
}

// Columns returns the width of the terminal for the writer that Print passes on, or 0 if lines may have any length.
func Columns(w io.Writer) int {
	if p, ok := w.(*page); ok {
		return p.columns
	}
	return 0
}

// PrintData is Print for a text that is the content of a file, whose lines must not be wrapped.
func (a *App) PrintData(v any, text string) error {
	return a.Print(v, func(w io.Writer) {
		w.(*page).columns = 0
		fmt.Fprint(w, text)
	})
}

// Printf is Print for a result whose text is a single message.
func (a *App) Printf(v any, format string, args ...any) error {
	return a.Print(v, func(w io.Writer) { fmt.Fprintf(w, format, args...) })
}

// Show gets a resource from the API and prints it. table writes its text form.
func Show[T any](ctx context.Context, a *App, path string, table func(io.Writer, T)) error {
	v, err := client.Get[T](ctx, a.Client(), path)
	if err != nil {
		return err
	}
	return a.Print(v, func(w io.Writer) { table(w, v) })
}

// PrintText is Print for intermediate output. It prints nothing with -o json.
func (a *App) PrintText(table func(io.Writer)) {
	if !a.JSON() {
		_ = a.Print(nil, table) // printing the final result reports the same error
	}
}

// Finish ends a command that has already printed its steps and errors. With -o json, it prints the result. It returns
// an error that only sets the exit code, or nil if status is 0.
func (a *App) Finish(result any, status int) error {
	if err := a.Print(result, func(io.Writer) {}); err != nil || status == 0 {
		return err
	}
	return &ExitStatus{Status: status}
}

// JSON reports whether the output format is JSON.
func (a *App) JSON() bool { return a.Format == "json" }

// Table prints rows in aligned columns, below a header whose cells are separated by tabs. An empty cell becomes a dash.
func Table(w io.Writer, head string, rows [][]string) {
	if p, ok := w.(*page); ok && p.columns > 0 {
		headings := strings.Split(head, "\t")
		cells := [][]string{headings}
		for _, r := range rows {
			row := make([]string, len(headings))
			for i, cell := range r {
				row[i] = p.adapt(SingleLine(cmp.Or(cell, "-"))) // Adapting a cell changes its width.
			}
			cells = append(cells, row)
		}
		p.WriteString(fitTable(cells, p.columns))
		return
	}

	t := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprintln(t, head)
	for _, r := range rows {
		for i, cell := range r {
			r[i] = SingleLine(cmp.Or(cell, "-"))
		}
		fmt.Fprintln(t, strings.Join(r, "\t"))
	}
	t.Flush()
}

// Plural returns a count with its noun, such as "1 backup" or "2 backups".
func Plural(n int, noun string) string {
	if n != 1 {
		noun += "s"
	}
	return fmt.Sprint(n, " ", noun)
}

// PrintJSON prints v, on one line if indent is empty. It escapes the control and formatting characters that
// encoding/json passes through. The decoded values stay the same.
func (a *App) PrintJSON(v any, indent string) error { return writeJSON(a.Stdout(), v, indent) }

// Stdout returns standard output for a JSON document or raw data. Later errors are reported on standard error only.
func (a *App) Stdout() io.Writer {
	a.printed = true
	return a.Out
}

func writeJSON(w io.Writer, v any, indent string) error {
	var plain, out strings.Builder
	e := json.NewEncoder(&plain)
	e.SetIndent("", indent)
	if err := e.Encode(v); err != nil {
		return err
	}
	for _, r := range plain.String() {
		if r == '\n' || unicode.IsGraphic(r) {
			out.WriteRune(r)
			continue
		}
		for _, unit := range utf16.AppendRune(nil, r) {
			fmt.Fprintf(&out, `\u%04x`, unit)
		}
	}
	_, err := io.WriteString(Unfiltered(w), out.String()) // A SafeWriter would wrap it.
	return err
}

// Report is Printf for the result of a command whose standard output belongs to another program. It prints to standard
// error, with -o json as one line.
func (a *App) Report(v any, text string) {
	if a.JSON() {
		_ = writeJSON(a.ErrOut, v, "") // There is nowhere else to report a failure.
		return
	}
	fmt.Fprint(a.ErrOut, text)
}

// Warnf prints a warning on standard error.
func (a *App) Warnf(format string, args ...any) {
	fmt.Fprintln(a.ErrOut, "warning:", SingleLine(a.WithProgramName(LocalizeTimes(fmt.Sprintf(format, args...)))))
}
