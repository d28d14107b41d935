package server

import (
	"encoding/hex"
	"net/url"
	"os"
	"path/filepath"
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
