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

// Page writes the report as a self-contained HTML page. picture draws a failover as an SVG element.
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
