package dashboard

import (
	"io"
	"net"
	"os"
	"runtime"
	"testing"

	"golang.org/x/sys/unix"
)

// dialAs connects to a local port as the given user.
func dialAs(t *testing.T, user int, to unix.Sockaddr) *os.File {
	t.Helper()
	family := unix.AF_INET
	if _, ok := to.(*unix.SockaddrInet6); ok {
		family = unix.AF_INET6
	}

	runtime.LockOSThread() // a socket belongs to the file system user of its thread
	defer runtime.UnlockOSThread()
	own, err := unix.SetfsuidRetUid(user)
	if err != nil {
		t.Fatal(err)
	}

	fd, err := unix.Socket(family, unix.SOCK_STREAM, 0)
	if _, back := unix.SetfsuidRetUid(own); back != nil {
		t.Fatalf("restore the file system user: %v", back)
	}
	if err == nil {
		err = unix.Connect(fd, to)
	}
	if err != nil {
		t.Fatal(err)
	}
	return os.NewFile(uintptr(fd), "connection")
}

// TestRestrictLocalUsers checks that other local users are rejected over every protocol, and that root is accepted.
func TestRestrictLocalUsers(t *testing.T) {
	if os.Getuid() != 0 {
		t.Skip("only root can be another user")
	}
	const alice, mallory = 1001, 1002
	for _, c := range []struct {
		name, listen string
		at           func(port int) unix.Sockaddr
	}{
		{"IPv4", "127.0.0.1:0", func(port int) unix.Sockaddr {
			return &unix.SockaddrInet4{Port: port, Addr: [4]byte{127, 0, 0, 1}}
		}},
		{"IPv4 by a socket for IPv6", "127.0.0.1:0", func(port int) unix.Sockaddr {
			return &unix.SockaddrInet6{Port: port, Addr: [16]byte{10: 0xff, 11: 0xff, 12: 127, 15: 1}}
		}},
		{"IPv6", "[::1]:0", func(port int) unix.Sockaddr {
			return &unix.SockaddrInet6{Port: port, Addr: [16]byte{15: 1}}
		}},
	} {
		t.Run(c.name, func(t *testing.T) {
			inner, err := net.Listen("tcp", c.listen)
			if err != nil {
				t.Skip(err) // a machine may have no IPv6
			}
			refused, taken := make(chan int, 9), make(chan string, 9)
			ln := RestrictLocalUsers(inner, []int{alice}, func(user int) { refused <- user })
			defer ln.Close()

			go func() {
				for {
					conn, err := ln.Accept()
					if err != nil {
						return
					}
					taken <- conn.RemoteAddr().String()
					conn.Close()
				}
			}()

			to := c.at(inner.Addr().(*net.TCPAddr).Port)
			for _, user := range []int{mallory, 0, alice} {
				conn := dialAs(t, user, to)
				io.Copy(io.Discard, conn) // until the server closes the connection
				select {
				case <-taken:
					if user == mallory {
						t.Error("another user was let in")
					}
				case who := <-refused:
					if user != mallory || who != mallory {
						t.Errorf("user %d was refused as %d", user, who)
					}
				default:
					t.Errorf("user %d was taken for nobody", user)
				}
				conn.Close()
			}
		})
	}
}

// TestGoneIsRefused checks that a request is rejected if its connection is already closed, because its user is then
// unknown.
func TestGoneIsRefused(t *testing.T) {
	inner, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	ln := RestrictLocalUsers(inner, []int{os.Getuid()}, func(user int) { t.Errorf("refused as user %d", user) })
	defer ln.Close()
	gone, err := net.Dial("tcp", inner.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	gone.Write([]byte("an order"))
	gone.Close()
	there, err := net.Dial("tcp", inner.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer there.Close()
	if conn, err := ln.Accept(); err != nil || conn.RemoteAddr().String() != there.LocalAddr().String() {
		t.Errorf("got a connection from %v, %v, want one from %v", conn.RemoteAddr(), err, there.LocalAddr())
	}
}
