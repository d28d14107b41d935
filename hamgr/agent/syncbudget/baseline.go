package syncbudget

import "time"

// Baseline is the moving average of a guest's commits while no sync competes with them. The zero value is ready to use.
type Baseline struct {
	took  time.Duration
	bytes float64
}

// slack is the extra delay that is tolerated as scheduling noise.
const slack = 10 * time.Millisecond

// isSlow reports whether a commit took more than twice as long as is usual for its size.
func (l *Baseline) isSlow(took time.Duration, bytes uint64) bool {
	usual := float64(l.took) * max(1, float64(bytes)/max(l.bytes, 1))
	return l.took > 0 && float64(took-slack) > 2*usual
}

func (l *Baseline) add(took time.Duration, bytes uint64) {
	if l.took == 0 {
		l.took, l.bytes = took, float64(bytes)
	}
	l.took += (took - l.took) / 8
	l.bytes += (float64(bytes) - l.bytes) / 8
}
