package diskmirror

import "testing"

func TestBurstsOfTheCopyAreChargedInFull(t *testing.T) {
	const share, burst = 2, 6
	var p mirrorPacer
	for i, step := range []struct{ sent, want uint64 }{
		{0, 0}, {0, 0}, {6, 6}, {50, share}, {0, 0}, {0, 0}, {0, 0}, {0, 0}, {50, burst + share},
	} {
		if got := p.copied(step.sent, share, burst); got != step.want {
			t.Errorf("interval %d: got %d, want %d", i, got, step.want)
		}
	}
}
