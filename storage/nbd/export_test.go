package nbd

import (
	"bytes"
	"io"
	"slices"
	"syscall"
	"testing"

	"github.com/hamgr/hamgr/test/check"
)

func exports() []Export {
	odd := func(block uint64) (uint32, error) { return uint32(block / 2 % 2), nil }
	return []Export{
		{Name: "vda", Size: 512, Block: 512, Data: bytes.NewReader(nil)},
		{Name: "vdb", Size: 3584, Block: 512, Data: bytes.NewReader(bytes.Repeat([]byte("0123456"), 512)), Contexts: map[string]func(uint64) (uint32, error){Bitmap + "since": odd}},
	}
}

func openExport(t *testing.T, name, bitmap string) (*Client, error) {
	t.Helper()
	ours, theirs := pair(t)
	go func() { _ = ServeExports(ours, exports()) }() // it ends with the connection
	return Open(theirs, name, bitmap)
}

func TestExports(t *testing.T) {
	c, err := openExport(t, "vdb", "since")
	check.Must(t, err)
	got := make([]byte, 5)
	if err := c.Read(got, 3579); err != nil || string(got) != "23456" || c.Read(got, 3580) == nil {
		t.Errorf("got %q (%v) at the end of the disk, want 23456 and no read beyond it", got, err)
	}

	c, err = openExport(t, "vdb", "since")
	check.Must(t, err)
	var dirty []uint64
	check.Must(t, c.Dirty(func(offset, length uint64) error { dirty = append(dirty, offset, length); return nil }))
	if !slices.Equal(dirty, []uint64{1024, 1024, 3072, 512}) {
		t.Errorf("got the dirty ranges %v, want [1024 1024 3072 512]", dirty)
	}
	if _, err := openExport(t, "vdc", ""); err == nil {
		t.Error("got no error for an unknown export, want one")
	}

	c, err = openExport(t, "vda", "")
	check.Must(t, err)
	if c.Read(got, 0) == nil {
		t.Error("got data from a failed read, want an error")
	}
}

func FuzzServeExports(f *testing.F) {
	name := string(text("vdb"))
	f.Add(slices.Concat([]byte{0, 0, 0, 3}, option(optList, ""), option(optStructured, ""), option(optMetaContext, name+"\x00\x00\x00\x01"+string(text(Bitmap+"since"))),
		option(optGo, name+"\x00\x00"), command(cmdStatus, 1, 7, 3000), command(cmdRead, 2, 7, 100)))
	f.Fuzz(func(_ *testing.T, in []byte) {
		_ = ServeExports(struct {
			io.Reader
			io.Writer
		}{bytes.NewReader(in), io.Discard}, exports())
	})
}

func TestExportRefusesWritesAndContinues(t *testing.T) {
	in := slices.Concat([]byte{0, 0, 0, 3}, option(optGo, string(text("vdb"))+"\x00\x00"),
		command(cmdWrite, 1, 0, 3), []byte("new"), command(cmdRead, 2, 0, 7))
	var out bytes.Buffer
	check.Must(t, ServeExports(struct {
		io.Reader
		io.Writer
	}{bytes.NewReader(in), &out}, exports()))
	reply := func(failure syscall.Errno, cookie uint64) []byte {
		return be.AppendUint64(be.AppendUint32(be.AppendUint32(nil, responseMagic), uint32(failure)), cookie)
	}
	if want := slices.Concat(reply(syscall.EPERM, 1), reply(0, 2), []byte("0123456")); !bytes.HasSuffix(out.Bytes(), want) {
		t.Errorf("got %x, want it to end with %x", out.Bytes(), want)
	}
}
