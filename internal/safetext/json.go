package safetext

import "fmt"

// CheckJSON returns an error if a JSON text contains more than limit values, without decoding it. A limit on bytes is
// not enough, because a value of two bytes can become a struct of hundreds. An empty list or object counts twice.
func CheckJSON(text []byte, limit int) error {
	values, quoted := 1, false
	for i := 0; i < len(text); i++ {
		switch c := text[i]; {
		case c == '\\':
			i++
		case c == '"':
			quoted = !quoted
		case !quoted && (c == ',' || c == '[' || c == '{'):
			values++
		}
	}
	if values > limit {
		return fmt.Errorf("it contains more than the limit of %d JSON values", limit)
	}
	return nil
}
