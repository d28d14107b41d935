//go:build soak

package testbed

import (
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"testing"
)

// firmware accesses the guest's UEFI variables and its TPM.
type firmware struct {
	*testing.T
	*Bed
}

// ask repeats a request until the guest has booted.
func (g firmware) ask(path string) []byte {
	g.Helper()
	var text string
	g.askAgain(g.T, path, &text)
	data, err := hex.DecodeString(text)
	must(g, err)
	return data
}

const attributes = 4 // bytes before a variable's data

func (g firmware) bootedBy() string {
	g.Helper()
	return fmt.Sprintf("%04X", binary.LittleEndian.Uint16(g.ask("/variable?name=BootCurrent")[attributes:]))
}

// prefer copies the current boot entry, and puts the copy first in the boot order.
func (g firmware) prefer(entry string) {
	g.Helper()
	g.ask(fmt.Sprintf("/variable?name=Boot%s&value=%x", entry, g.ask("/variable?name=Boot"+g.bootedBy())))
	order := g.ask("/variable?name=BootOrder")
	g.ask(fmt.Sprintf("/variable?name=BootOrder&value=%x%s%s%x", order[:attributes], entry[2:], entry[:2], order[attributes:]))
}
