package hostnet

import (
	"io"

	"github.com/mdlayher/packet"

	"github.com/hamgr/hamgr/internal/rtnl"
)

// deviceWriter sends frames out of a network device.
type deviceWriter struct{ *packet.Conn }

func openDevice(name string) (io.WriteCloser, error) {
	device, err := rtnl.Interface(name)
	if err != nil {
		return nil, err
	}
	c, err := packet.Listen(device, packet.Raw, 0, nil) // With protocol 0, the socket receives nothing.
	if err != nil {
		return nil, err
	}
	return deviceWriter{c}, nil
}

func (w deviceWriter) Write(frame []byte) (int, error) {
	return w.WriteTo(frame, &packet.Addr{HardwareAddr: broadcast})
}

func sendFrames(device string, frames [][]byte) error {
	w, err := openDevice(device)
	if err != nil {
		return err
	}
	defer w.Close()
	return writeFrames(w, frames)
}

func writeFrames(w io.Writer, frames [][]byte) error {
	for _, f := range frames {
		if _, err := w.Write(f); err != nil {
			return err
		}
	}
	return nil
}
