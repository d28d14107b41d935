package config

import (
	"strings"
	"testing"
)

// TestInvalidURLIsNotQuoted matters because the path of a chat's URL is its secret, and viewers see the error.
func TestInvalidURLIsNotQuoted(t *testing.T) {
	err := Receiver{Type: "chat", URL: "chat.example.com/hooks/secret"}.check()
	if err == nil || strings.Contains(err.Error(), "secret") {
		t.Errorf("got %v, want an error without the URL", err)
	}
}
