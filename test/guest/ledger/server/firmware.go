package server

import (
	"encoding/hex"
	"net/url"
	"os"
	"path/filepath"
	"syscall"
)

// Variables is where the kernel shows those of the firmware (UEFI).
const Variables = "/sys/firmware/efi/efivars"

// global is the vendor of those that say what to boot.
const global = "-8be4df61-93ca-11d2-aa0d-00e098032b8c"

func variable(q url.Values) (any, error) {
	path := filepath.Join(Variables, filepath.Base(q.Get("name"))+global)
	if !q.Has("value") {
		data, err := os.ReadFile(path)
		return hex.EncodeToString(data), err
	}
	data, err := hex.DecodeString(q.Get("value"))
	if err == nil {
		err = os.WriteFile(path, data, 0o644)
	}
	return nil, err
}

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
