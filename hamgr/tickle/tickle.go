// Package tickle ends the TCP connections that a guest had before it booted. Their clients would wait for an answer, or retransmit with
// doubling pauses. Each gets an acknowledgement with wrong numbers, a "tickle ACK". It answers with the right ones (RFC 9293, 3.10.7.4),
// the guest resets the connection that it does not know, and the client connects anew. A connection that lives takes no harm.
//
//	table.go   which connections a guest has, and which are due; no clock or network
//	frame.go   the segments
//	port.go    the sockets at a guest's network card
//
// The package has no goroutines.
package tickle
