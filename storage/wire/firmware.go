package wire

import (
	"bytes"
	"compress/gzip"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"strings"
)

// PackedFirmware is a compressed Firmware. UEFI variables fill a small part of their file, so it usually takes a few
// KiB instead of several hundred. The empty value stands for no firmware state.
type PackedFirmware string

const (
	// maxPackedFirmware leaves room for a guest's definitions in a request of 1 MiB.
	maxPackedFirmware = 768 << 10
	// maxUnpackedFirmware limits the JSON of a Firmware. The flash memory of an x86 guest has at most 16 MiB.
	maxUnpackedFirmware = 32 << 20
)

// Pack compresses the firmware state, which may be nil. Equal states give equal results.
func (f *Firmware) Pack() (PackedFirmware, error) {
	if f == nil {
		return "", nil
	}
	text, err := json.Marshal(f)
	if err != nil {
		return "", fmt.Errorf("encode the UEFI variables and the TPM state: %w", err)
	}
	var zipped bytes.Buffer
	w := gzip.NewWriter(&zipped)
	_, _ = w.Write(text) // A bytes.Buffer accepts every write.
	_ = w.Close()
	packed := base64.StdEncoding.EncodeToString(zipped.Bytes())
	if len(packed) > maxPackedFirmware || len(text) > maxUnpackedFirmware {
		return "", fmt.Errorf("the UEFI variables and the TPM state are too large (%d KiB)",
			(len(f.Variables)+len(f.TPM))>>10)
	}
	return PackedFirmware(packed), nil
}

// Unpack is the inverse of Firmware.Pack.
func (p PackedFirmware) Unpack() (f *Firmware, err error) {
	if p == "" {
		return nil, nil
	}
	r, err := gzip.NewReader(base64.NewDecoder(base64.StdEncoding, strings.NewReader(string(p))))
	if err != nil {
		return nil, fmt.Errorf("unpack the UEFI variables and the TPM state: %w", err)
	}
	text, err := io.ReadAll(io.LimitReader(r, maxUnpackedFirmware))
	if err != nil {
		return nil, fmt.Errorf("unpack the UEFI variables and the TPM state: %w", err)
	}
	if err := json.Unmarshal(text, &f); err != nil {
		return nil, fmt.Errorf("parse the UEFI variables and the TPM state: %w", err)
	}
	return f, nil
}
