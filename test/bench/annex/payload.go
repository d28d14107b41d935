package annex

// These are the sizes of the headers in bytes.
const (
	ethernetHeader  = 14
	ipAndUDPHeaders = 20 + 8
)

// A packet's payload contains the number of its flow, its flags, and the time at which it was sent.
const (
	atData  = ethernetHeader + ipAndUDPHeaders
	atFlags = 4
	atSent  = 8
	payload = 16
)

// The flags of a test packet.
const (
	first       = 1 << iota // the first packet of its flow
	last                    // the last packet of its flow
	wantsAnswer             // the instance must reply
	detoured                // in a reply: the request came through the other instance's host
	measured                // its round-trip time is recorded
)
