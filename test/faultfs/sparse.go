package faultfs

import (
	"bytes"
	"errors"
	"os"

	"golang.org/x/sys/unix"
)

// WriteSparse is like os.WriteFile, but leaves holes for pages of zeroes.
func WriteSparse(path string, data []byte) error {
	file, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	defer file.Close()
	var zeroes [pageSize]byte
	for at := 0; at < len(data) && err == nil; at += pageSize {
		if page := data[at:min(at+pageSize, len(data))]; !bytes.Equal(page, zeroes[:len(page)]) {
			_, err = unix.Pwritev(int(file.Fd()), [][]byte{page}, int64(at)) // Unlike pwrite, this is not intercepted.
		}
	}
	return errors.Join(err, file.Truncate(int64(len(data))))
}
