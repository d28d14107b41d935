package testbed

import (
	"fmt"
	"reflect"
)

// difference describes the first difference between two values.
func difference(at string, a, b any) string {
	x, ok := a.(map[string]any)
	y, also := b.(map[string]any)
	if ok && also {
		for key := range x {
			if what := difference(at+"."+key, x[key], y[key]); what != "" {
				return what
			}
		}
		for key := range y {
			if _, both := x[key]; !both {
				return fmt.Sprintf("%s.%s: missing, and %v", at, key, y[key])
			}
		}
		return ""
	}
	if l, ok := a.([]any); ok {
		if m, ok := b.([]any); ok && len(l) == len(m) {
			for i := range l {
				if what := difference(fmt.Sprintf("%s[%d]", at, i), l[i], m[i]); what != "" {
					return what
				}
			}
			return ""
		}
	}
	if reflect.DeepEqual(a, b) {
		return ""
	}
	return fmt.Sprintf("%s: %v, and %v", at, a, b)
}
