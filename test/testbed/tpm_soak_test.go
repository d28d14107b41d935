//go:build soak

package testbed

import (
	"encoding/binary"
	"fmt"
)

// The following TPM 2.0 commands (library, part 3) use an NV index of 16 bytes, which its owner may read and write.
const (
	tpmOwner  = "40000001"
	tpmPlace  = "01500001"
	tpmNoAuth = "00000009400000090000000000"

	tpmDefined = 0x14c
)

// command returns the parameters of the TPM's response. A late response causes a retry, so done is the code that the
// TPM returns if it has already executed the command.
func (g firmware) command(code, rest string, done uint32) []byte {
	g.Helper()
	a := g.ask(fmt.Sprintf("/tpm?command=8002%08x%s%s", 10+len(rest)/2, code, rest))
	if done != 0 && len(a) == 10 && binary.BigEndian.Uint32(a[6:]) == done {
		return nil
	}
	if len(a) < 14 || binary.BigEndian.Uint32(a[6:]) != 0 {
		g.Fatalf("the TPM answers command %s with %x", code, a)
	}
	return a[14:]
}

func (g firmware) definePlace() {
	g.Helper()
	g.command("0000012a", tpmOwner+tpmNoAuth+"0000"+"000e"+tpmPlace+"000b"+"02060006"+"0000"+"0010", tpmDefined)
}

func (g firmware) keep(secret string) {
	g.Helper()
	g.command("00000137", tpmOwner+tpmPlace+tpmNoAuth+fmt.Sprintf("0010%x0000", secret), 0)
}

func (g firmware) secret() string {
	g.Helper()
	return string(g.command("0000014e", tpmOwner+tpmPlace+tpmNoAuth+"00100000", 0)[2:18])
}
