package vnf

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hamgr/hamgr/test/check"
)

// ports assigns each client its own port, as a NAT does. A packet contains the client's number, and the reply appends
// the port.
type ports struct {
	byClient Table[uint32, uint16]
	owners   Table[uint16, uint32]
}

func (s *ports) Packet(t Turn, p []byte) {
	client := binary.BigEndian.Uint32(p)
	port, ok := s.byClient.Get(t, client)
	for !ok {
		port = uint16(t.Rand())
		if _, taken := s.owners.Get(t, port); !taken {
			s.byClient.Put(t, client, port)
			s.owners.Put(t, port, client)
			ok = true
		}
	}
	t.Send(binary.BigEndian.AppendUint16(p[:4:4], port))
}

// TestMain also runs the child process that the tests kill.
func TestMain(m *testing.M) {
	if args := os.Getenv("VNF_HOST"); args != "" {
		fmt.Fprintln(os.Stderr, serve(strings.Fields(args)))
		os.Exit(1)
	}
	os.Exit(m.Run())
}

// serve runs a master. Its arguments are the mode, the backup's address, the clients' address, and an optional mistake.
func serve(args []string) error {
	socket, err := net.Dial("udp", args[2])
	if err != nil {
		return err
	}
	copied := make(chan Report, 10)
	f := New(&ports{}, Config{Mode: Mode(args[0]), Out: socket, Report: func(r Report) { copied <- r }})
	if err := f.Obey(Order{Generation: 1, Role: Master, Backup: args[1], Lease: lease}); err != nil {
		return err
	}
	for r := (Report{}); r.Event != Copied; r = <-copied {
		if r.Err != nil {
			return r.Err
		}
	}
	if len(args) > 3 { // the master replies before the backup has acknowledged
		f.mu.Lock()
		f.syncedAt = 0
		f.mu.Unlock()
	}
	fmt.Println(socket.LocalAddr())
	for range 2 {
		go func() {
			for p := make([]byte, 1500); ; {
				if n, err := socket.Read(p); err == nil && n == 4 {
					f.Handle(p[:n])
				}
			}
		}()
	}
	select {
	case r := <-copied:
		return fmt.Errorf("got the report %+v from the backup, want none yet", r)
	case <-time.After(check.Patience): // the test kills this process much sooner
		return errors.New("the test has not killed this host")
	}
}

// cable is the backup's end of the replication link. Data in transit is lost when it is cut, as in a power failure.
type cable struct {
	net.Listener
	cut *atomic.Bool
}

type cableEnd struct {
	net.Conn
	cut *atomic.Bool
}

func (c cable) Accept() (net.Conn, error) {
	conn, err := c.Listener.Accept()
	return cableEnd{conn, c.cut}, err
}

func (c cableEnd) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	time.Sleep(time.Duration(rand.IntN(1000)) * time.Microsecond)
	if c.cut.Load() {
		return 0, net.ErrClosed
	}
	return n, err
}

// powerOff kills a master under load, and compares the replies that clients have seen with the backup's state.
func powerOff(t *testing.T, mode Mode, mistake string) (seen, lost int) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	outside, err := net.ListenUDP("udp", &net.UDPAddr{IP: net.IPv4(127, 0, 0, 1)})
	must(t, err)
	defer outside.Close()
	var cut atomic.Bool
	var state ports
	serving := make(chan Report, 10)
	backup := New(&state, Config{Mode: mode, Listener: cable{ln, &cut}, Report: func(r Report) {
		if r.Event == Serving {
			serving <- r
		}
	}})
	defer backup.Close()
	must(t, backup.Obey(Order{Generation: 1, Role: Backup}))

	master := exec.Command(os.Args[0])
	master.Env = append(os.Environ(),
		fmt.Sprintf("VNF_HOST=%s %s %s %s", mode, ln.Addr(), outside.LocalAddr(), mistake))
	master.Stderr = os.Stderr
	out, err := master.StdoutPipe()
	must(t, err)
	must(t, master.Start())
	line, err := bufio.NewReader(out).ReadString('\n')
	must(t, err)
	to, err := net.ResolveUDPAddr("udp", strings.TrimSpace(line))
	must(t, err)

	got := map[uint32]uint16{}
	read := func(wait time.Duration) bool {
		var answer [6]byte
		_ = outside.SetReadDeadline(time.Now().Add(wait))
		if n, err := outside.Read(answer[:]); err != nil || n != 6 {
			return false
		}
		client, port := binary.BigEndian.Uint32(answer[:]), binary.BigEndian.Uint16(answer[4:])
		if old, ok := got[client]; ok && old != port {
			t.Errorf("client %d has changed from port %d to %d", client, old, port)
		}
		got[client] = port
		return true
	}
	clients, enough := uint32(0), 200+rand.IntN(1000)
	for end := time.Now().Add(limit); len(got) < enough && time.Now().Before(end); {
		for range 32 { // keeps several requests in flight
			clients++
			_, _ = outside.WriteToUDP(binary.BigEndian.AppendUint32(nil, clients-rand.Uint32N(min(clients, 4))), to)
		}
		for range 16 {
			read(10 * time.Millisecond)
		}
	}
	cut.Store(true)
	_ = master.Process.Kill()
	_ = master.Wait()
	for read(20 * time.Millisecond) {
	}

	must(t, backup.Obey(Order{Generation: 2, Role: Master}))
	check.Receive(t, serving, "the backup serves")
	err = backup.Do(func(turn Turn) {
		for client, port := range got {
			if now, _ := state.byClient.Get(turn, client); now != port {
				lost++
			}
		}
	})
	if err != nil || len(got) < enough {
		t.Fatalf("got replies for %d clients, %v, want at least %d", len(got), err, enough)
	}
	return len(got), lost
}

func kill(t *testing.T, times int) {
	for _, mode := range []Mode{Buffer, Replay} {
		t.Run(string(mode), func(t *testing.T) {
			all := 0
			for range times {
				seen, lost := powerOff(t, mode, "")
				if all += seen; lost > 0 {
					t.Errorf("of %d ports that were seen outside, the backup does not have %d", seen, lost)
				}
			}
			t.Logf("%d kills, %d ports seen outside", times, all)
		})
	}
}

// TestKill checks that every reply that a client has seen is still valid after the master has lost power.
func TestKill(t *testing.T) { kill(t, 3) }

// TestKillNotices checks that the test detects a master that replies before its backup has acknowledged.
func TestKillNotices(t *testing.T) {
	for range 20 {
		if _, lost := powerOff(t, Buffer, "early"); lost > 0 {
			return
		}
	}
	t.Error("nobody has noticed")
}
