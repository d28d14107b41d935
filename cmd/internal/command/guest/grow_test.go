package guest

import (
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
)

func FuzzParseGrowth(f *testing.F) {
	for text, want := range map[string]apiv1.GrowRequest{
		"40G": {Bytes: 40 << 30}, "+512m": {Bytes: 512 << 20, Relative: true}, "1.5 TiB": {Bytes: 3 << 39},
		"0.001GB": {Bytes: 2 << 20}, "40": {}, "-1G": {}, "1e3G": {}, "99999999999T": {}, "": {},
	} {
		if got, err := parseGrowth(text); got != want || (err != nil) != (want.Bytes == 0) {
			f.Errorf("%q: got %+v and %v, want %+v", text, got, err, want)
		}
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		q, err := parseGrowth(text)
		if err == nil && (q.Bytes%(1<<20) != 0 || q.Relative != strings.HasPrefix(text, "+")) {
			t.Errorf("%q: got %+v, want whole MiB, relative only with a plus sign", text, q)
		}
	})
}
