package console

import (
	"testing"
)

func TestDisplayIsOfferedOnlyLocally(t *testing.T) {
	n := newNode(t)
	for _, address := range []string{":5901", "0.0.0.0:5901", "[::]:5901", "127.0.0.1"} {
		n.Want(t, 2, "", "must be a loopback address", "console", "web1", "--vnc", "--listen", address)
	}
}
