package server

import (
	"encoding/hex"
	"net/url"
	"os"
	"path/filepath"
)

// Variables is the directory in which the kernel exposes the UEFI variables.
const Variables = "/sys/firmware/efi/efivars"

// global is the vendor GUID of the boot variables, as the suffix of a file name.
const global = "-8be4df61-93ca-11d2-aa0d-00e098032b8c"

// variable returns a UEFI variable in hexadecimal, or writes it if the query has a value.
func variable(q url.Values) (any, error) {
	path := filepath.Join(Variables, filepath.Base(q.Get("name"))+global)
	if !q.Has("value") {
		data, err := os.ReadFile(path)
		return hex.EncodeToString(data), err
	}
	data, err := hex.DecodeString(q.Get("value"))
	if err != nil {
		return nil, err
	}
	return nil, os.WriteFile(path, data, 0o644)
}
