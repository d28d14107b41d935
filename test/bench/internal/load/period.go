package load

// Period is the time for which a measurement counts. Each channel is closed at its event.
type Period struct {
	Started, Ended <-chan struct{}
}

func closed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}
