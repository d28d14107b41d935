package node

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"reflect"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/test/check"
)

// QEMU rejects a migration stream that begins with a newline.
func TestMoveMessageLeavesExactlyTheStream(t *testing.T) {
	for length := range 1100 {
		var conn bytes.Buffer
		var got MoveRequest
		sent := MoveRequest{Domain: strings.Repeat("g", length), Generation: 120}
		sent.QEMUVersion = "7.2.22"
		check.Must(t, json.NewEncoder(&conn).Encode(sent))
		check.Must(t, ReadMoveMessage(&conn, &got))
		if !reflect.DeepEqual(got, sent) || conn.Len() > 0 {
			t.Errorf("with a name of %d characters: got another request, or %q is left", length, &conn)
		}
	}

	conn := bytes.NewBufferString("{}\nQEVM")
	if err := ReadMoveMessage(conn, new(MoveAnswer)); err != nil || conn.String() != "QEVM" {
		t.Errorf("got %v and the stream %q, want all of it", err, conn)
	}
}

func TestBrokenMoveMessageIsAnError(t *testing.T) {
	read := func(text string) error { return ReadMoveMessage(strings.NewReader(text), new(MoveAnswer)) }
	if err := read("{}"); !errors.Is(err, io.EOF) {
		t.Errorf("got %v, want the end of the connection", err)
	}
	if read("QEVM\n") == nil {
		t.Error("a line that is not JSON was accepted")
	}
}
