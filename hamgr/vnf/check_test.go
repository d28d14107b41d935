package vnf

import (
	"math/rand/v2"
	"os"
	"os/exec"
	"regexp"
	"testing"
	"time"
)

// wrong is a handler that works until its host fails. It makes one of the mistakes below.
type wrong struct {
	numbers Table[byte, uint64]
	next    uint64
	seen    map[byte]bool
	mistake func(w *wrong, t Turn, p []byte)
}

func (w *wrong) Packet(t Turn, p []byte) { w.mistake(w, t, p) }

var mistakes = map[string]struct {
	make func(w *wrong, t Turn, p []byte)
	says string
}{
	"none": {func(w *wrong, t Turn, p []byte) {
		w.numbers.Put(t, p[0], t.Rand()+uint64(t.Now().UnixNano()))
		t.Send(p)
	}, "PASS"},
	"keeps state outside of the tables": {func(w *wrong, t Turn, p []byte) {
		if _, ok := w.numbers.Get(t, p[0]); !ok {
			w.next++
			w.numbers.Put(t, p[0], w.next)
		}
	}, "packet 1: .*\n.*table numbers, key 1: 2\n.*table numbers, key 1: 1\n"},
	"asks the clock": {func(w *wrong, t Turn, p []byte) {
		w.numbers.Put(t, p[0], uint64(time.Now().Unix()))
	}, "packet 0: .*\n.*table numbers, key 0"},
	"has random numbers of its own": {func(w *wrong, t Turn, p []byte) {
		w.numbers.Put(t, p[0], rand.Uint64())
	}, "packet 0: .*\n.*table numbers, key 0"},
	"takes the first of a map": {func(w *wrong, t Turn, p []byte) {
		w.numbers.Put(t, p[0], 0)
		for k := range w.numbers.All(t) {
			w.numbers.Put(t, 100, uint64(k))
			break
		}
	}, `packet \d+: .*\n.*table numbers, key 100`},
	"answers from what it remembers": {func(w *wrong, t Turn, p []byte) {
		if w.seen[p[0]] {
			t.Send(p)
		}
		w.seen[p[0]] = true
	}, "packet 50: the two hosts would send different packets"},
	"goes on in a goroutine": {func(w *wrong, t Turn, p []byte) {
		b := p[0]
		go func() { time.Sleep(time.Second); w.numbers.Put(t, b, 1) }()
	}, "panic: vnf: a turn was used after it ended"},
}

// TestCheck runs each mistake in its own process, because Check fails the test.
func TestCheck(t *testing.T) {
	if name := os.Getenv("VNF_MISTAKE"); name != "" {
		var packets [][]byte
		for i := range 100 {
			packets = append(packets, []byte{byte(i % 50)})
		}
		Check(t, func() Handler { return &wrong{mistake: mistakes[name].make, seen: map[byte]bool{}} }, packets)
		return
	}
	for name, mistake := range mistakes {
		inner := exec.Command(os.Args[0], "-test.run=^TestCheck$")
		inner.Env = append(os.Environ(), "VNF_MISTAKE="+name)
		if out, _ := inner.CombinedOutput(); !regexp.MustCompile(mistake.says).Match(out) {
			t.Errorf("for a function that %s: got %s, want %q", name, out, mistake.says)
		}
	}
}
