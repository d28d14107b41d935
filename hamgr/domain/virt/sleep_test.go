package virt

import "testing"

// TestParseSleepRequest uses QEMU's output for a running guest, for one that is asleep or about to be, and for an
// unused port.
func TestParseSleepRequest(t *testing.T) {
	for text, want := range map[string]bool{
		"portw[0x0604] = 0x0001\r\n": false, "portw[0x0604] = 0x0401\r\n": true, "portw[0xb004] = 0xffff\r\n": false,
		"unknown command: 'i'\r\n": false, "": false,
	} {
		if value, got := parseSleepRequest(text); got != want || got && value != 0x401 {
			t.Errorf("%q: got %#x and requested = %v, want %v", text, value, got, want)
		}
	}
}
