package yamlfile

import (
	"maps"
	"reflect"
	"slices"
	"strings"

	"github.com/hamgr/hamgr/internal/typo"
)

// maxKeyLength exceeds the length of every valid key. Longer text gets no suggestion.
const maxKeyLength = 64

// suggestion names the key that was probably meant, as the end of a message. It is empty if no key is similar.
func suggestion(typed string, fields map[string]reflect.Type) (text string) {
	if len(typed) > maxKeyLength {
		return ""
	}
	if outer, inner, _ := strings.Cut(typed, "."); inner != "" && isSection(fields[outer]) {
		return "; write " + inner + " on an indented line below " + outer
	}
	least := len(typed)/3 + 1
	for _, key := range slices.Sorted(maps.Keys(fields)) {
		if d := typo.Distance(typed, key); d < least {
			text, least = "; do you mean "+key+"?", d
		}
	}
	return text
}

// isSection reports whether a field of type t contains further keys. t is nil for an unknown field.
func isSection(t reflect.Type) bool {
	return t != nil && (t.Kind() == reflect.Struct || t.Kind() == reflect.Map)
}
