package yamlfile

import (
	"maps"
	"reflect"
	"slices"

	"gopkg.in/yaml.v3"

	"github.com/hamgr/hamgr/internal/typo"
)

// maxKeyLength exceeds the length of every valid key. Longer text gets no suggestion.
const maxKeyLength = 64

// suggestion names the key that was probably meant, as the end of a message. It is empty if no key is similar.
func suggestion(typed string, fields map[string]reflect.Type) (text string) {
	if len(typed) > maxKeyLength {
		return ""
	}
	least := len(typed)/3 + 1
	for _, key := range slices.Sorted(maps.Keys(fields)) {
		if d := typo.Distance(typed, key); d < least {
			text, least = "; do you mean "+key+"?", d
		}
	}
	return text
}

// Lines returns the line number of each key in a YAML text. Nested keys are joined with dots, as in "outer.inner".
func Lines(text []byte) map[string]int {
	out := map[string]int{}
	if root, err := parse(text); err == nil && root != nil {
		collectLines(root, "", out)
	}
	return out
}

func collectLines(n *yaml.Node, outer string, out map[string]int) {
	if n.Kind != yaml.MappingNode {
		return
	}
	for i := 0; i+1 < len(n.Content); i += 2 {
		key := outer + n.Content[i].Value
		out[key] = n.Content[i].Line
		collectLines(n.Content[i+1], key+".", out)
	}
}
