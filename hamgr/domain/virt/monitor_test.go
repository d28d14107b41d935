package virt

import "testing"

// TestIdempotentCommand checks that only idempotent commands are sent again after a restart of libvirtd.
func TestIdempotentCommand(t *testing.T) {
	for line, want := range map[string]bool{
		`{"execute":"query-status"}`: true, `{ "execute": "qom-get", "arguments": {}}`: true,
		`{"execute":"stop"}`: true, `{"execute":"migrate-set-parameters","arguments":{"max-bandwidth":1}}`: true,
		`{"execute":"cont"}`: false, `{"execute":"migrate","arguments":{"uri":"query-"}}`: false,
		`{"execute":"drive-mirror","arguments":{"execute":"stop"}}`: false,
	} {
		if got := idempotentCommand.MatchString(line); got != want {
			t.Errorf("%s: got idempotent = %v, want %v", line, got, want)
		}
	}
}
