// Command workload is what a benchmark asks of a guest that no installed program does: "get ADDR" is a given load for a web server, and
// "write FILE" writes to random places of a file. "spin" keeps one CPU busy, and "dirty" rewrites -rate pages of memory a second.
package main

import (
	"bufio"
	"crypto/rand"
	"errors"
	"flag"
	"fmt"
	"io"
	mathrand "math/rand/v2"
	"net"
	"net/http"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

func main() {
	during := flag.Duration("for", 5*time.Second, "how long")
	clients := flag.Int("clients", 16, "so many requests or writes at a time, at most")
	rate := flag.Float64("rate", 20, "requests a second, of all clients")
	flag.Parse()
	err := errors.New("want get, write, spin or dirty")
	switch flag.Arg(0) {
	case "get":
		var served int
		var took []time.Duration
		if served, took, err = get(flag.Arg(1), *clients, *rate, *during); err == nil {
			at := func(q int) float64 { return float64(took[(len(took)-1)*q/100].Microseconds()) / 1000 }
			fmt.Println(at(50), at(99), float64(served)/float64(len(took)))
		}
	case "spin":
		_, err = fmt.Println(spin(*during))
	case "dirty":
		_, err = fmt.Println(dirty(*rate, *during))
	case "write":
		var blocks int64
		if blocks, err = write(flag.Arg(1), *clients, *during); err == nil {
			fmt.Println(float64(blocks) / during.Seconds())
		}
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "workload:", err)
		os.Exit(1)
	}
}

// get is an open loop: each request has a time, whether or not earlier ones were answered. It returns how many were answered until the end, and,
// sorted, the times of all from when they were due to the answer or the end: a slow server is not excused.
func get(addr string, clients int, rate float64, during time.Duration) (served int, took []time.Duration, err error) {
	var connected, done sync.WaitGroup
	var mu sync.Mutex // guards the results
	begin := sync.OnceValue(time.Now)
	connected.Add(clients)
	for i := range clients {
		done.Go(func() {
			conn, e := net.DialTimeout("tcp", addr, 10*time.Second)
			connected.Done()
			connected.Wait()
			var own []time.Duration
			answered := 0
			if e == nil {
				defer conn.Close()
				began := begin()
				answered, own, e = ask(conn, began.Add(during), func(n int) time.Time {
					return began.Add(time.Duration((float64(i+n*clients) + mathrand.Float64()) / rate * float64(time.Second)))
				})
			}
			mu.Lock()
			defer mu.Unlock()
			served, took, err = served+answered, append(took, own...), errors.Join(err, e)
		})
	}
	done.Wait()
	if err == nil && len(took) == 0 {
		err = errors.New("no request was due in that time")
	}
	slices.Sort(took)
	return served, took, err
}

// ask sends request n when it is due, or as soon as the one before it was answered.
func ask(conn net.Conn, end time.Time, due func(n int) time.Time) (served int, took []time.Duration, err error) {
	in := bufio.NewReader(conn)
	if err := conn.SetDeadline(end); err != nil {
		return 0, nil, err
	}
	for at := due(0); at.Before(end); at = due(len(took)) {
		time.Sleep(time.Until(at))
		over := end
		if err := request(conn, in); err == nil {
			served, over = served+1, time.Now()
		} else if !errors.Is(err, os.ErrDeadlineExceeded) {
			return 0, nil, err
		}
		took = append(took, over.Sub(at))
	}
	return served, took, nil
}

func request(out io.Writer, in *bufio.Reader) error {
	if _, err := io.WriteString(out, "GET / HTTP/1.1\r\nHost: guest\r\n\r\n"); err != nil {
		return err
	}
	answer, err := http.ReadResponse(in, nil)
	if err != nil {
		return err
	}
	defer answer.Body.Close()
	if answer.StatusCode != http.StatusOK {
		return errors.New(answer.Status)
	}
	_, err = io.Copy(io.Discard, answer.Body)
	return err
}

const (
	block    = 4 << 10
	fileSize = 256 << 20
)

// write returns how many blocks were written, past the guest's page cache.
func write(path string, writers int, during time.Duration) (int64, error) {
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE|syscall.O_DIRECT, 0o600)
	if err != nil {
		return 0, err
	}
	defer f.Close()
	data, err := syscall.Mmap(-1, 0, writers*block, syscall.PROT_READ|syscall.PROT_WRITE, syscall.MAP_PRIVATE|syscall.MAP_ANON) // as O_DIRECT wants it
	if err := errors.Join(err, syscall.Fallocate(int(f.Fd()), 0, 0, fileSize)); err != nil {
		return 0, err
	}
	rand.Read(data)
	var blocks atomic.Int64
	var all sync.WaitGroup
	errs, end := make([]error, writers), time.Now().Add(during)
	for i := range writers {
		all.Go(func() {
			for ; time.Now().Before(end) && errs[i] == nil; blocks.Add(1) {
				_, errs[i] = f.WriteAt(data[i*block:(i+1)*block], mathrand.Int64N(fileSize/block)*block)
			}
		})
	}
	all.Wait()
	return blocks.Load(), errors.Join(errs...)
}
