package server

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net/url"
	"os"
	"path/filepath"
)

// A label is a text at the start of a disk that the ledger does not otherwise use. Such a disk is found by its serial
// number, and is open only during a request, so a test can attach and detach it at any time.

const labelSize = 512

// labelledDisks are the virtio disks that have a serial number.
type labelledDisks struct {
	sysfs, devices string // the directories that list the block devices
}

// labels returns each disk's label by its serial number. If the query has a serial and a text, it writes that first.
func (l labelledDisks) labels(q url.Values) (any, error) {
	files, err := filepath.Glob(filepath.Join(l.sysfs, "*", "serial"))
	if err != nil {
		return nil, err
	}
	labels := map[string]string{}
	for _, file := range files {
		serial, err := os.ReadFile(file)
		if err != nil {
			return nil, err
		}
		if len(serial) == 0 {
			continue
		}
		device := filepath.Join(l.devices, filepath.Base(filepath.Dir(file)))
		if q.Get("serial") == string(serial) {
			if err := writeLabel(device, q.Get("text")); err != nil {
				return nil, err
			}
		}
		if labels[string(serial)], err = readLabel(device); err != nil {
			return nil, err
		}
	}
	if _, found := labels[q.Get("serial")]; q.Has("serial") && !found {
		return nil, fmt.Errorf("no disk has the serial number %q", q.Get("serial"))
	}
	return labels, nil
}

func writeLabel(device, text string) error {
	block := make([]byte, labelSize)
	if copy(block, text) < len(text) {
		return fmt.Errorf("a label has at most %d bytes", labelSize)
	}
	f, err := os.OpenFile(device, os.O_WRONLY|os.O_SYNC, 0)
	if err != nil {
		return err
	}
	_, err = f.Write(block)
	return errors.Join(err, f.Close())
}

// readLabel reads from the disk, because the kernel drops its cache when a block device is closed.
func readLabel(device string) (string, error) {
	f, err := os.Open(device)
	if err != nil {
		return "", err
	}
	defer f.Close()
	block := make([]byte, labelSize)
	_, err = io.ReadFull(f, block)
	return string(bytes.TrimRight(block, "\x00")), err
}
