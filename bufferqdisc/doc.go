// Package bufferqdisc stands between a guest and the network on the host where the guest runs: the
// output buffer of NFV-REL 002, clause 6.3.3, and the gate.
//
// Buffer holds what the guest sends until the checkpoint is committed that contains the guest's
// state at that moment. So nobody outside sees an answer that a restored guest would not remember.
//
//	guest sends --> tap --> held --EndEpoch--> held, epoch ended --Release--> bridge --> network
//
// Gate is for a guest whose output is not held. It closes when this host's lease ends. Bypass exempts
// selected packets from a buffer, under the same lease.
//
// All are fences (invariant I2). Held packets leave by Release, Open or Teardown, and by nothing
// else. After an error, or when a device is lost, the tap lets nothing pass.
//
// When this process dies:
//
//	an open buffer       the guest keeps its network
//	a buffer that holds  nothing passes the tap; package plug keeps what was held, and Clear lets
//	                     it go; package relay loses it
//	a gate               closes at its deadline
//
// Files: buffer.go has the states of a Buffer. Packages plug and relay hold the packets of one tap,
// in two ways. leftover.go is about what an earlier process has left. Package input is the other
// direction, what the guest receives.
package bufferqdisc
