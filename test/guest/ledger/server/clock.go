package server

import (
	"net/url"
	"os"
	"strings"
	"time"
)

// Clock is the answer to /clock.
type Clock struct {
	Now    time.Time
	Source string // such as kvm-clock or tsc
}

func readClock(url.Values) (any, error) {
	source, err := os.ReadFile("/sys/devices/system/clocksource/clocksource0/current_clocksource")
	return Clock{time.Now(), strings.TrimSpace(string(source))}, err
}
