package command

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/hamgr/hamgr/cmd/internal/jsonerror"
	"github.com/hamgr/hamgr/hamgr/apiv1"
)

// runWork runs a command line in a program whose only command, work, calls do.
func runWork(t *testing.T, line string, do func(*App, *cobra.Command) error) (code int, out, errOut string) {
	var o, e strings.Builder
	a := &App{ClientOnly: true, Out: &o, ErrOut: &e}
	root := a.Root(func(*App) []*cobra.Command {
		return []*cobra.Command{{
			Use: "work", Args: cobra.NoArgs, RunE: func(c *cobra.Command, _ []string) error { return do(a, c) },
		}}
	})
	code = a.Run(t.Context(), root, strings.Fields(line))
	return code, o.String(), e.String()
}

func decodeError(t *testing.T, text string) apiv1.Error {
	t.Helper()
	var d jsonerror.Document
	if err := json.Unmarshal([]byte(text), &d); err != nil {
		t.Errorf("got %q (%v), want one JSON document", text, err)
	}
	return d.Error
}

func TestErrorsAsJSON(t *testing.T) {
	const usage = "run 'hamgr-client work --help' for usage"
	busy := apiv1.Failure(apiv1.CodeUnreachable, "run hamgr status", "busy").WithDetail(apiv1.DetailBusy).About("h1")
	for name, c := range map[string]struct {
		line string
		err  error
		code int
		want apiv1.Error
	}{
		"from the API": {"work", fmt.Errorf("ask: %w", busy), 5, apiv1.Error{
			Code: "unreachable", Message: "ask: busy", Advice: "run hamgr-client status", Detail: "busy", Subject: "h1",
		}},
		"implied detail": {"work", &apiv1.Error{Code: "unknown-domain"}, 3,
			apiv1.Error{Code: "unknown-domain", Detail: apiv1.DetailNotProtected}},
		"local":       {"work", errors.New("a\nb"), 1, apiv1.Error{Code: "failed", Message: "a; b"}},
		"interrupted": {"work", context.Canceled, 1, apiv1.Error{Code: "failed", Message: "interrupted"}},
		"own status":  {"work", &ExitStatus{125, errors.New("a")}, 125, apiv1.Error{Code: "failed", Message: "a"}},
		"flag":        {"work --zzz", nil, 2, apiv1.Error{Code: "bad-request", Message: "unknown flag: --zzz", Advice: usage}},
		"command": {"zzzzzz", nil, 2, apiv1.Error{
			Code: "bad-request", Message: `unknown command "zzzzzz"`, Advice: "run 'hamgr-client --help' for usage",
		}},
	} {
		fail := func(*App, *cobra.Command) error { return c.err }
		code, out, errOut := runWork(t, c.line+" -o json", fail)
		if got := decodeError(t, out); got != c.want || code != c.code {
			t.Errorf("%s: got %d and %#v, want %d and %#v", name, code, got, c.code, c.want)
		}
		if code, out, text := runWork(t, c.line, fail); code != c.code || out != "" || text != errOut || text == "" {
			t.Errorf("%s without -o json: got %d, %q and %q, want %d and only %q", name, code, out, text, c.code, errOut)
		}
	}
}

func TestErrorNeverSharesStandardOutput(t *testing.T) {
	failure := apiv1.Failure(apiv1.CodeConflict, "", "no")
	for want, do := range map[string]func(*App, *cobra.Command) error{
		"7\n": func(a *App, _ *cobra.Command) error { return errors.Join(a.Printf(7, ""), failure) },
		"data\n": func(a *App, c *cobra.Command) error {
			return errors.Join(a.RunCommand(c.Context(), []string{"echo", "data"}), failure)
		},
		"[\n  \"b\"\n]\n": func(a *App, c *cobra.Command) error {
			return a.ForEachGuest(c, []string{"a", "b"}, func(a *App, guest string) error {
				if guest == "a" {
					return failure
				}
				return a.Printf(guest, "")
			})
		},
	} {
		code, out, errOut := runWork(t, "work -o json", do)
		if code != 4 || out != want || decodeError(t, errOut) != *failure || strings.Count(errOut, "\n") != 1 {
			t.Errorf("got %d, %q and %q, want 4, %q and one line of JSON", code, out, errOut, want)
		}
	}
}

func TestRunGroupsTheCommands(t *testing.T) {
	runWork(t, "work", func(_ *App, c *cobra.Command) error {
		if !c.Root().ContainsGroup("Diagnosis") {
			t.Errorf("got the groups %v, want that of the dashboard", c.Root().Groups())
		}
		return nil
	})
}

func TestErrorsAsText(t *testing.T) {
	const usage = "\n  run 'hamgr-client work --help' for usage\n"
	for line, want := range map[string]string{
		"work":                "hamgr-client: it broke\n",
		"work --label -ojson": "hamgr-client: it broke\n", // That is a value, and not a flag.
		"work advised":        "hamgr-client: bad name\n  choose another\n",
		"work plain":          "hamgr-client: bad name" + usage,
		"work --size x":       `hamgr-client: invalid --size "x": not a size` + usage,
	} {
		var out, errOut strings.Builder
		a := &App{ClientOnly: true, Out: &out, ErrOut: &errOut}
		work := &cobra.Command{
			Use: "work", RunE: func(*cobra.Command, []string) error { return errors.New("it broke") },
			Args: func(_ *cobra.Command, args []string) error {
				return map[string]error{
					"advised": apiv1.Failure(apiv1.CodeBadRequest, "choose another", "bad name"),
					"plain":   errors.New("bad name"),
				}[strings.Join(args, "")]
			},
		}
		work.Flags().String("label", "", "")
		work.Flags().Func("size", "", func(string) error { return errors.New("not a size") })
		a.Run(t.Context(), a.Root(func(*App) []*cobra.Command { return []*cobra.Command{work} }), strings.Fields(line))
		if out.Len() > 0 || errOut.String() != want {
			t.Errorf("%s: got %q and %q, want only %q", line, &out, &errOut, want)
		}
	}
}
