package status

import (
	"fmt"
	"html"
	"strings"

	"github.com/hamgr/hamgr/hamgr/apiv1"
)

// TimelineSVG returns the timeline of a failover as an SVG image.
func TimelineSVG(f apiv1.Failover) string {
	const width, left, right, row = 900, 220, 110, 28
	steps, total := timeline(f)
	var b strings.Builder
	line := func(x, y int, style, text string) {
		fmt.Fprintf(&b, `<text x="%d" y="%d" %s>%s</text>`+"\n", x, y, style, html.EscapeString(text))
	}

	y := 28
	line(16, y, `font-weight="bold"`, failoverTitle(f))
	for _, text := range failoverReasons(f) {
		y += 20
		line(16, y, `fill="#555"`, text)
	}
	for _, step := range steps {
		y += row
		line(16, y, "", step.event)
		from, to := left, left
		if total > 0 {
			scale := float64(width-left-right) / float64(total)
			from, to = left+int(float64(step.end-step.took)*scale), left+int(float64(step.end)*scale)
		}
		fmt.Fprintf(&b, `<rect x="%d" y="%d" width="%d" height="16" fill="#2f6f9f"/>`+"\n", from, y-13, max(2, to-from))
		line(max(2, to-from)+from+6, y, `fill="#555"`, formatMS(step.took))
	}

	if total > 0 {
		y += row
		line(16, y, `font-weight="bold"`, "total")
		line(left, y, `font-weight="bold"`, formatMS(f.Total()))
	}

	const frame = `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 %d %d" font-family="sans-serif" font-size="14">
<rect width="100%%" height="100%%" fill="#fff"/>
%s</svg>
`
	return fmt.Sprintf(frame, width, y+20, b.String())
}
