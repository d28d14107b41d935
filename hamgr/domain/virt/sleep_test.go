package virt

import "testing"

// TestSleepOrdered has what QEMU says of a guest that runs, of one that sleeps or is about to, and where no register is.
func TestSleepOrdered(t *testing.T) {
	for text, want := range map[string]bool{
		"portw[0x0604] = 0x0001\r\n": false, "portw[0x0604] = 0x0401\r\n": true, "portw[0xb004] = 0xffff\r\n": false, "unknown command: 'i'\r\n": false, "": false,
	} {
		if value, got := parseSleepRequest(text); got != want || got && value != 0x401 {
			t.Errorf("%q: %#x, %v", text, value, got)
		}
	}
}
