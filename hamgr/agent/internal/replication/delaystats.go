package replication

import "time"

func (s *Stats) delayBegins() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.delayed = time.Now()
}

func (s *Stats) delayEnds(throttled bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.longestDelay, s.throttled = max(s.longestDelay, time.Since(s.delayed)), s.throttled || throttled
	s.delayed = time.Time{}
}

// Delays returns the longest delay since its previous call, including one in progress, and whether the guest was
// throttled in that time.
func (s *Stats) Delays() (longest time.Duration, throttled bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	longest, throttled = s.longestDelay, s.throttled
	if !s.delayed.IsZero() {
		longest = max(longest, time.Since(s.delayed))
	}
	s.longestDelay, s.throttled = 0, false
	return longest, throttled
}
