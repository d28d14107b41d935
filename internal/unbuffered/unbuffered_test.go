package unbuffered

import (
	"fmt"
	"strings"
	"testing"
)

var lists = map[string]string{
	"":                            "{[] false false} <nil>",
	"udp:10000-20000":             "{[{10000 20000}] false false} <nil>",
	"bfd;udp:1;udp:65535":         "{[{1 1} {65535 65535}] true false} <nil>",
	"VRRP, UDP: 5004 - 5005":      "{[{5004 5005}] false true} <nil>",
	"bfd;tcp:179":                 `{[] false false} "tcp:179": TCP is always buffered`,
	"rtp":                         "expected udp:PORT",
	"bfd:3784":                    "expected udp:PORT",
	"bfd,":                        `"": expected udp:PORT`,
	"bfd\n":                       `"bfd\n": expected udp:PORT`,
	"udp":                         "from 1 to 65535",
	"udp:0-5":                     "from 1 to 65535",
	"udp:5-":                      "from 1 to 65535",
	"udp:65536":                   "from 1 to 65535",
	"udp:10000:20000":             "from 1 to 65535",
	"udp:6-5":                     "lower port must come first",
	strings.Repeat("udp:1;", 32):  "{1 1}] false false} <nil>",
	strings.Repeat("udp:1;", 33):  "the limit is 32",
	strings.Repeat("bfd;", 1<<10): "limit of 1024 bytes",
}

func entries(text string) []string {
	return strings.FieldsFunc(text, func(r rune) bool { return r == ';' })
}

func TestParse(t *testing.T) {
	for text, want := range lists {
		if got := fmt.Sprint(Parse(entries(text))); !strings.Contains(got, want) {
			t.Errorf("%.40q: got %s, want %s", text, got, want)
		}
	}
}

func FuzzParse(f *testing.F) {
	for text := range lists {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		traffic, err := Parse(entries(text))
		if err == nil && strings.ContainsFunc(text, func(r rune) bool { return r < ' ' }) {
			t.Errorf("%q was accepted, although the status prints it", text)
		}
		for i, ports := range traffic.UDP {
			if ports.First == 0 || ports.First > ports.Last || i >= MaxRanges {
				t.Errorf("got %v as range %d", ports, i)
			}
		}
	})
}
