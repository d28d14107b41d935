package chaos

import (
	_ "embed"
	"html/template"
	"io"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
)

//go:embed page.html
var page string

// Page writes the report as a page that needs nothing else. picture draws a failover as an SVG element.
func (r *Report) Page(w io.Writer, picture func(apiv1.Failover) string) error {
	t, err := template.New("page").Funcs(template.FuncMap{
		"moment":  func(t time.Time) string { return t.Local().Format("2006-01-02 15:04:05 MST") },
		"clock":   func(t time.Time) string { return t.Local().Format(time.TimeOnly) },
		"seconds": seconds,
		"percent": func(d, worst time.Duration) int { return int(100 * d / max(worst, 1)) },
		"picture": func(f apiv1.Failover) template.HTML { return template.HTML(picture(f)) },
	}).Parse(page)
	if err != nil {
		return err
	}
	return t.Execute(w, r)
}

// Worst is the longest outage of any guest.
func (r *Report) Worst() (worst time.Duration) {
	for _, g := range r.Guests {
		worst = max(worst, g.Worst)
	}
	return worst
}

// Happened says that there were failures.
func (r *Report) Happened() bool { return len(r.done()) > 0 }

// Slowest is the longest outage with a failover in it, whose story is shown first; 0: there was none.
func (r *Report) Slowest() (slowest time.Duration) {
	for _, d := range r.Failures {
		for _, f := range d.Felt {
			if len(f.Failovers) > 0 {
				slowest = max(slowest, f.Outage)
			}
		}
	}
	return slowest
}
