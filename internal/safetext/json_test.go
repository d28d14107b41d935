package safetext

import "testing"

func TestCheckJSONCountsValuesButNotText(t *testing.T) {
	for text, values := range map[string]int{
		`1`: 1, `[1,2]`: 3, `{"a":[1],"b":2}`: 4, `["[{,"]`: 2, `["\",,,",1]`: 3, `["\\",1,2]`: 4, `[{}]`: 3,
	} {
		if CheckJSON([]byte(text), values) != nil || CheckJSON([]byte(text), values-1) == nil {
			t.Errorf("%s: want it to count as %d values", text, values)
		}
	}
}
