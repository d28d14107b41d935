package colo

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"fmt"
	"io"
)

// RestoreImage is what a checkpoint consists of, beside the main RAM, which the restored
// QEMU finds in its own RAM file.
type RestoreImage struct {
	Configuration []byte  // as the first copy brought it
	Blocks        []Block // all of them, the main RAM too, in QEMU's order
	MainRAM       string  // the block that Pages leaves out; "" for none
	// Pages yields every page of every other block. Zero pages matter as well: the new
	// QEMU has put its own firmware there.
	Pages       func(yield func(block int, offset uint64, data []byte) error) error
	DeviceState []byte // the last checkpoint's, ending in the EOF byte
	// Run has the guest run, even if it was paused when the first copy ended, and QEMU say so (Runs). The stream
	// has to be a socket.
	Run bool
	// Preloaded means that WritePreload has begun the stream. Pages then needs to yield only what has changed since.
	Preloaded bool
	// BeforeEnd, if set, is called when everything but the end of the stream has been written. QEMU loads the devices
	// meanwhile, but cannot run the guest. After an error the stream stays incomplete.
	BeforeEnd func() error
}

// restoreBuffer is the size of the writes of a restore stream.
const restoreBuffer = 256 << 10

// commandAnswer has QEMU open the return path (migration/savevm.c, MIG_CMD_OPEN_RETURN_PATH).
const commandAnswer = 1

// Runs says whether a QEMU runs its guest, by all that it wrote into the stream's socket before it closed that. It
// says SHUT without an error once the guest runs, and nothing before it ends by itself.
func Runs(answer []byte) bool { return bytes.Equal(answer, shutMessage) }

// ramSectionID is any number no device section of the state uses; QEMU numbers from 0.
const ramSectionID = 0xffff

// WriteRestore writes r as an ordinary migration stream: header, configuration, ram in one
// start and one end section, device state, and an empty description, which QEMU expects.
func WriteRestore(w io.Writer, r RestoreImage) error {
	if err := r.check(); err != nil {
		return err
	}
	out := restoreWriter{bufio.NewWriterSize(w, restoreBuffer), r, -1}
	if !r.Preloaded {
		out.start()
	}
	if err := out.ramSection(secEnd); err != nil {
		return fmt.Errorf("colo: restore: pages: %w", err)
	}
	state := r.DeviceState
	if r.Run {
		state = running(state)
	}
	_, _ = out.Write(state[:len(state)-1]) // Flush reports errors.
	if r.BeforeEnd != nil {
		if err := out.Flush(); err != nil {
			return fmt.Errorf("colo: restore: %w", err)
		}
		if err := r.BeforeEnd(); err != nil {
			return err
		}
	}
	_ = out.WriteByte(secEOF)
	out.Write(noDescription)
	if err := out.Flush(); err != nil {
		return fmt.Errorf("colo: restore: %w", err)
	}
	return nil
}

// noDescription is one of the devices' state that says nothing.
var noDescription = []byte{secVMDesc, 0, 0, 0, 2, '{', '}'}

// What a guest did when the first copy ended is in the section "globalstate": its name, instance, version, and a
// text in 100 bytes after its length (migration/global_state.c).
const (
	stateSection = "\x0bglobalstate"
	stateAt      = len(stateSection) + 4 + 4
	stateRoom    = 100
)

// running is a device state whose guest was running, and is to go on.
func running(state []byte) []byte {
	at := bytes.Index(state, []byte(stateSection)) + stateAt
	if at < stateAt || len(state) < at+4+stateRoom {
		return state
	}
	const text = "running\x00"
	state = bytes.Clone(state)
	clear(state[at+4:][:stateRoom])
	binary.BigEndian.PutUint32(state[at:], uint32(len(text)))
	copy(state[at+4:], text)
	return state
}

func (r RestoreImage) check() error {
	main := r.MainRAM == ""
	for _, b := range r.Blocks {
		if b.Name == "" || len(b.Name) > 255 || b.Size == 0 || b.Size%PageSize != 0 {
			return fmt.Errorf("colo: restore: block %.300q of %d bytes is invalid", b.Name, b.Size)
		}
		main = main || b.Name == r.MainRAM
	}
	switch {
	case len(r.Blocks) == 0:
		return fmt.Errorf("colo: restore: no ram blocks")
	case !main:
		return fmt.Errorf("colo: restore: main ram %q is not among the blocks", r.MainRAM)
	case r.Pages == nil:
		return fmt.Errorf("colo: restore: no pages")
	case len(r.DeviceState) < 2 || r.DeviceState[len(r.DeviceState)-1] != secEOF:
		return fmt.Errorf("colo: restore: %d bytes of device state, expected some with a zero byte at their end", len(r.DeviceState))
	}
	return nil
}

// restoreWriter keeps its first error.
type restoreWriter struct {
	*bufio.Writer
	image RestoreImage
	last  int // block of the last page; -1 for none
}

func (o *restoreWriter) u32(n uint32) { o.Write(binary.BigEndian.AppendUint32(o.AvailableBuffer(), n)) }
func (o *restoreWriter) u64(n uint64) { o.Write(binary.BigEndian.AppendUint64(o.AvailableBuffer(), n)) }
func (o *restoreWriter) name(s string) {
	o.WriteByte(byte(len(s)))
	o.WriteString(s)
}

func (o *restoreWriter) start() {
	o.u32(fileMagic)
	o.u32(fileVersion)
	if len(o.image.Configuration) > 0 {
		o.WriteByte(secConfig)
		o.Write(o.image.Configuration)
	}
	if o.image.Run {
		o.Write([]byte{secCommand, 0, commandAnswer, 0, 0})
	}
	o.WriteByte(secStart)
	o.u32(ramSectionID)
	o.name("ram")
	o.u32(0) // instance
	o.u32(ramVersion)
	var total uint64
	for _, b := range o.image.Blocks {
		total += b.Size
	}
	o.u64(total | ramMemSize)
	for _, b := range o.image.Blocks {
		o.name(b.Name)
		o.u64(b.Size)
	}
	o.endRAM()
}

// ramSection writes the image's pages in a section of the given kind.
func (o *restoreWriter) ramSection(kind byte) error {
	o.WriteByte(kind)
	o.u32(ramSectionID)
	if err := o.image.Pages(o.page); err != nil {
		return err
	}
	o.endRAM()
	return nil
}

func (o *restoreWriter) endRAM() {
	o.u64(ramEOS)
	o.WriteByte(secFooter)
	o.u32(ramSectionID)
}

var zeroPage [PageSize]byte

func (o *restoreWriter) page(block int, offset uint64, data []byte) error {
	if err := o.checkPage(block, offset, data); err != nil {
		return err
	}
	flags := uint64(ramPage)
	if bytes.Equal(data, zeroPage[:]) {
		flags, data = ramFill, data[:1]
	}
	if block == o.last {
		o.u64(offset | flags | ramContinue)
	} else {
		o.u64(offset | flags)
		o.name(o.image.Blocks[block].Name)
		o.last = block
	}
	_, err := o.Write(data)
	return err
}

func (o *restoreWriter) checkPage(block int, offset uint64, data []byte) error {
	if block < 0 || block >= len(o.image.Blocks) {
		return fmt.Errorf("page of block number %d, there are %d", block, len(o.image.Blocks))
	}
	b := o.image.Blocks[block]
	switch {
	case b.Name == o.image.MainRAM:
		return fmt.Errorf("page of %q, which QEMU finds in its own file", b.Name)
	case len(data) != PageSize || offset%PageSize != 0 || offset > b.Size-PageSize:
		return fmt.Errorf("%d bytes at %#x of block %q (%#x bytes), expected one page", len(data), offset, b.Name, b.Size)
	}
	return nil
}
