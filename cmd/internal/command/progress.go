package command

import (
	"fmt"
	"io"
	"strings"

	"github.com/hamgr/hamgr/hamgr/apiv1"
)

const barWidth = 20

// Progress shows how far something is: as a bar on a terminal, and in a few lines elsewhere.
type Progress struct {
	out   io.Writer
	text  string
	shown int // percent
	open  bool
}

// Progress starts a progress bar and returns it.
func (a *App) Progress(text string) *Progress {
	p := &Progress{out: a.ErrOut, text: text}
	if !terminal(p.out) {
		fmt.Fprintln(p.out, text)
	}
	p.Set(0, 1)
	return p
}

// Set says how much of the whole is done.
func (p *Progress) Set(done, total uint64) {
	percent := int(100 * min(done, total) / max(total, 1))
	switch filled := percent * barWidth / 100; {
	case terminal(p.out):
		p.open = true
		bar := strings.Repeat("#", filled) + strings.Repeat(" ", barWidth-filled)
		overwriteLine(p.out, fmt.Sprintf("%s [%s] %d%%", p.text, bar, percent))
	case percent >= p.shown+apiv1.SyncStep && percent < 100:
		p.shown = percent
		fmt.Fprintf(p.out, "%s, %d%%\n", p.text, percent)
	}
}

// End ends the bar's line. It may be called again.
func (p *Progress) End() {
	if p.open {
		p.open = false
		fmt.Fprintln(p.out)
	}
}
