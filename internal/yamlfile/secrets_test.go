package yamlfile

import (
	"strings"
	"testing"
)

func TestErrorsQuoteNoURL(t *testing.T) {
	for _, text := range []string{"{url:https://chat/SECRET}", "port: https://chat/SECRET"} {
		err := Decode([]byte(text), new(struct{ Port int }))
		if err == nil || !strings.Contains(err.Error(), "https://...") || strings.Contains(err.Error(), "SECRET") {
			t.Errorf("%s: got %v, want an error that ends the URL after its scheme", text, err)
		}
	}
}
