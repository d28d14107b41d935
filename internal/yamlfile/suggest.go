package yamlfile

import (
	"maps"
	"reflect"
	"slices"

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
