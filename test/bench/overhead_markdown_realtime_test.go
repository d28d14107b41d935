package main

import "testing"

func TestRealTimeAsMarkdown(t *testing.T) {
	measured := results{
		{"voice", latency, bare.name}:                    {1: 3, 2: 5, 3: 4},
		{"voice", latency, current.name}:                 {1: 20},
		{"voice_unbuffered", latency, current.name}:      {1: 3.5, 2: 6},
		{"announcement_unbuffered", audio, current.name}: {1: 96},
		{"queries_pair", latency, current.name}:          {1: 30},
	}
	const want = realTimeHeading + `| Round trip of voice, ms | 4 | 20 | 4.75 | 3 |
| Audio of an announcement that arrives, % |  |  | 96 | 1 |
| SQL queries in a row between two guests, mean, ms |  | 30 |  | 1 |

- Added latency in ms with --unbuffered: 0.75 (0.5 to 1). The target of at most 1 is met.
- Percentage of the announcement with --unbuffered: 96 (96 to 96). The target of at least 97 is missed.
`
	if got := measured.markdown(againstSelf); got != tableHeading+"\n"+want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
}
