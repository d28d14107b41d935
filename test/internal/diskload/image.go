package diskload

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math"
	"os"

	"golang.org/x/sys/unix"
)

// Fill creates an image with extents of data that does not compress, each followed by a hole. Without a hole, the image
// is fully allocated. No page of it equals another, and none stays in the page cache.
func Fill(path string, extents int, extent, hole int64) (err error) {
	f, err := os.Create(path)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close()) }()

	data := bytes.Clone(noise())
	var written int64
	for i := range int64(extents) {
		for at, end := i*(extent+hole), i*(extent+hole)+extent; at < end; {
			chunk := data[written%buffersSize:]
			chunk = chunk[:min(int64(len(chunk)), end-at)]
			for page := 0; page+stampSize <= len(chunk); page += pageSize {
				binary.LittleEndian.PutUint64(chunk[page:], uint64(at)+uint64(page))
			}
			if _, err := f.WriteAt(chunk, at); err != nil {
				return err
			}
			at += int64(len(chunk))
			if written += int64(len(chunk)); written%buffersSize == 0 {
				if err := evict(f); err != nil {
					return err
				}
			}
		}
	}
	return errors.Join(f.Truncate(int64(extents)*(extent+hole)), evict(f))
}

// Evict flushes an image and removes it from the page cache, which holds only a small part of a real disk.
func Evict(path string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	return evict(f)
}

func evict(f *os.File) error {
	if err := errors.Join(f.Sync(), unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED)); err != nil {
		return fmt.Errorf("evict %s: %w", f.Name(), err)
	}
	return nil
}

// Compare returns an error if two raw images differ. It skips the holes that both have.
func Compare(a, b string) error { return CompareRange(a, b, 0, math.MaxInt64) }

// CompareRange is like Compare for the bytes from one offset up to another.
func CompareRange(a, b string, from, to int64) error {
	var files [2]*os.File
	var sizes [2]int64
	for i, path := range []string{a, b} {
		f, err := os.Open(path)
		if err != nil {
			return err
		}
		defer f.Close()
		if sizes[i], err = f.Seek(0, io.SeekEnd); err != nil {
			return err
		}
		files[i] = f
	}
	if sizes[0] != sizes[1] {
		return fmt.Errorf("%s has %d bytes, but %s has %d", a, sizes[0], b, sizes[1])
	}

	to = min(to, sizes[0])
	data := [2][]byte{make([]byte, 1<<20), make([]byte, 1<<20)}
	for {
		start, end, err := nextData(files, from, to)
		if err != nil || start == to {
			return err
		}
		for from = start; from < end; {
			n := min(end-from, int64(len(data[0])))
			for i, f := range files {
				if _, err := f.ReadAt(data[i][:n], from); err != nil {
					return err
				}
			}
			if !bytes.Equal(data[0][:n], data[1][:n]) {
				for i := 0; data[0][i] == data[1][i]; i++ {
					from++
				}
				return fmt.Errorf("%s and %s differ at offset %d", a, b, from)
			}
			from += n
		}
	}
}

// nextData returns the first extent of data that either file has in a range. It starts at the range's end if there is
// none.
func nextData(files [2]*os.File, from, to int64) (start, end int64, err error) {
	start = to
	for _, f := range files {
		data, err := f.Seek(from, unix.SEEK_DATA)
		if errors.Is(err, unix.ENXIO) || err == nil && data >= start {
			continue
		}
		if err == nil {
			start = data
			end, err = f.Seek(data, unix.SEEK_HOLE)
		}
		if err != nil {
			return 0, 0, err
		}
	}
	return start, min(end, to), nil
}
