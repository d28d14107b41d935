package yamlfile

import (
	"maps"
	"reflect"
	"slices"
	"strings"

	"gopkg.in/yaml.v3"
)

// maxKeyLength is more than any key has. Longer text is not compared with the keys.
const maxKeyLength = 64

// suggestion names the key that was probably meant, as the end of a message. It is empty if no key is similar.
func suggestion(typed string, fields map[string]reflect.Type) string {
	if len(typed) > maxKeyLength {
		return ""
	}
	if key := nearest(typed, slices.Sorted(maps.Keys(fields))); key != "" {
		return "; do you mean " + key + "?"
	}
	return ""
}

// nearest is the key that somebody has probably meant; empty: none is similar.
func nearest(typed string, keys []string) (best string) {
	least := len(typed)/3 + 1
	for _, key := range keys {
		if d := distance(strings.ToLower(typed), key); d < least {
			best, least = key, d
		}
	}
	return best
}

// distance is how many letters have to be added, removed or replaced to get from one word to the other (Levenshtein).
func distance(a, b string) int {
	row := make([]int, len(b)+1)
	for j := range row {
		row[j] = j
	}
	for i := range len(a) {
		diagonal := row[0]
		row[0] = i + 1
		for j := range len(b) {
			cost := diagonal
			if a[i] != b[j] {
				cost++
			}
			diagonal = row[j+1]
			row[j+1] = min(cost, row[j]+1, row[j+1]+1)
		}
	}
	return row[len(b)]
}

// Lines has the line of each key in a text that was decoded; that of a key in another one's value is at "outer.inner".
func Lines(text []byte) map[string]int {
	out := map[string]int{}
	if root, err := parse(text); err == nil && root != nil {
		lines(root, "", out)
	}
	return out
}

func lines(n *yaml.Node, outer string, out map[string]int) {
	if n.Kind != yaml.MappingNode {
		return
	}
	for i := 0; i+1 < len(n.Content); i += 2 {
		key := outer + n.Content[i].Value
		out[key] = n.Content[i].Line
		lines(n.Content[i+1], key+".", out)
	}
}
