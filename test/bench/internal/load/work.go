package load

import (
	"math/rand/v2"
	"net"
	"os"

	"golang.org/x/sys/unix"
)

// spin computes without touching memory.
func spin(int) error {
	source := rand.NewPCG(1, 2)
	for range 10_000 {
		source.Uint64()
	}
	return nil
}

func writeBlocks(conn net.Conn, writers int) error {
	const block, fileSize = 4 << 10, 64 << 20
	f, err := os.OpenFile("/root/noise", os.O_RDWR|os.O_CREATE|unix.O_DIRECT, 0o600)
	if err != nil {
		return err
	}
	defer f.Close()
	// O_DIRECT needs aligned memory.
	data, err := unix.Mmap(-1, 0, 1<<20, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANON)
	if err != nil {
		return err
	}
	defer unix.Munmap(data)
	randomize(data[:writers*block])
	// The file is filled first, or else earlier measurements would allocate more blocks than later ones.
	size, err := f.Seek(0, unix.SEEK_END)
	for ; size < fileSize && err == nil; size += int64(len(data)) {
		_, err = f.Write(data)
	}
	if err != nil {
		return err
	}
	return repeat(conn, writers, func(writer int) error {
		_, err := f.WriteAt(data[writer*block:][:block], rand.Int64N(fileSize/block)*block)
		return err
	})
}
