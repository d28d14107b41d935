package server

import (
	"encoding/hex"
	"net/url"
	"os"
	"syscall"
)

// askTPM sends the query's command to the TPM, and returns the response. Both are hexadecimal.
func askTPM(q url.Values) (any, error) {
	command, err := hex.DecodeString(q.Get("command"))
	if err != nil {
		return nil, err
	}
	f, err := os.OpenFile("/dev/tpm0", os.O_RDWR, 0)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	// Go opens the device in non-blocking mode, in which a read returns nothing until the TPM has answered.
	if err := syscall.SetNonblock(int(f.Fd()), false); err != nil {
		return nil, err
	}
	if _, err := f.Write(command); err != nil {
		return nil, err
	}
	answer := make([]byte, 4096)
	n, err := f.Read(answer)
	return hex.EncodeToString(answer[:n]), err
}
