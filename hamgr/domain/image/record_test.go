package image

import (
	"os"
	"testing"
)

func TestRecordedGeneration(t *testing.T) {
	for name, c := range map[string]struct {
		generations map[string]uint64
		unreadable  bool
		want        uint64
		err         string
	}{
		"no records":           {},
		"several records":      {generations: map[string]uint64{"a": 4, "b": 9, "c": 2}, want: 9},
		"an unreadable record": {generations: map[string]uint64{"a": 4}, unreadable: true, want: 4, err: "is a directory"},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			for guest, generation := range c.generations {
				must(t, diskRecord{Generation: generation}.save(recordPathIn(dir, guest)))
			}
			if c.unreadable {
				must(t, os.Mkdir(recordPathIn(dir, "unreadable"), 0o700))
			}

			got, err := RecordedGeneration(dir)
			wantError(t, err, c.err)
			if got != c.want {
				t.Errorf("got %d, want %d", got, c.want)
			}
		})
	}
}
