package standby

import (
	"errors"
	"io"
	"net"
	"testing"

	"github.com/hamgr/hamgr/qmp"
	"github.com/hamgr/hamgr/test/check"
)

func TestOnlyAFailedPreloadEndsTheStream(t *testing.T) {
	conn, theirs, err := qmp.SocketPair()
	check.Must(t, err)
	defer theirs.Close()
	s := &Standby{stream: &stream{conn: conn}}
	write := func(w io.Writer) error {
		_, err := io.WriteString(w, "pages")
		return err
	}

	check.Must(t, errors.Join(s.Preload(write), write(conn)))
	failure := s.Preload(func(io.Writer) error { return io.EOF })
	if later := write(conn); !errors.Is(failure, io.EOF) || !errors.Is(later, net.ErrClosed) {
		t.Errorf("got the errors %v and then %v, want the writer's and then a closed stream", failure, later)
	}
}
