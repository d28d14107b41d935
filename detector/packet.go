package detector

import (
	"crypto/hmac"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/fnv"
	"slices"

	"github.com/hamgr/hamgr/detector/judge"
	"github.com/hamgr/hamgr/detector/lease"
	"github.com/hamgr/hamgr/internal/mac"
)

// A heartbeat is one UDP datagram, numbers big-endian:
//
//	octets  meaning
//	0-3     zero: it is no ESP, which may come to the same port (RFC 3948)
//	4-7     magic "hHB3"; another layout takes another magic
//	8-15    cluster: FNV-1a (64 bits) of Config.Cluster
//	16-23   incarnation: when the sender started, in ns since 1970
//	24-31   sequence: grows by one with each heartbeat of an incarnation
//	32-39   octets of memory that the sender can give to replicas
//	40      number of names that follow, 1 to 255
//	41-     names, each a length octet (1 to 63) and as many octets: first the
//	        sender's, then those it suspects; its own again if it suspects itself
//
// Then, to a peer that was heard, 33 octets for its lease (lease.Echo):
//
//	0-7     incarnation of the peer that was heard last
//	8-15    sequence of its newest heartbeat
//	16-23   the sender's Raft term, 0 if it is not a manager
//	24      1: the sender leads and grants; else 0
//	25-32   with a grant, the index of the newest change of ownership or of the managers
//
// Then, from a node that has any, the list of its released guests (released.go).
// Then, from a host, its free huge pages (hugepages.go).
// Then, from a node that has one, its minimum timeout (minimum.go).
//
// More octets are ignored: that is where a later version may add. The last 16 are the beginning of an HMAC-SHA-256 of all
// before them (RFC 2104), with a key that all nodes have. An old heartbeat that somebody sends again changes nothing: its
// sequence has come before.
const (
	magic      = "\x00\x00\x00\x00hHB3"
	headLength = 41
	echoLength = 33
	sealLength = 16
	// MaxName is the longest node name that fits a heartbeat, in octets.
	MaxName = 63
	// maxPacket keeps a heartbeat in one frame of any path that carries IPv6 (RFC 8200, section 5).
	maxPacket = 1232
)

func appendEcho(b []byte, e lease.Echo) []byte {
	b = binary.BigEndian.AppendUint64(b, e.Incarnation)
	b = binary.BigEndian.AppendUint64(b, e.Sequence)
	b = binary.BigEndian.AppendUint64(b, e.Term)
	grant := byte(0)
	if e.Grant {
		grant = 1
	}
	return binary.BigEndian.AppendUint64(append(b, grant), e.Index)
}

// parseEcho is zero, which nobody acts on, where there is none.
func parseEcho(b []byte) (e lease.Echo) {
	if len(b) < echoLength {
		return e
	}
	return lease.Echo{
		Incarnation: binary.BigEndian.Uint64(b), Sequence: binary.BigEndian.Uint64(b[8:]), Term: binary.BigEndian.Uint64(b[16:]),
		Grant: b[24] == 1, Index: binary.BigEndian.Uint64(b[25:]),
	}
}

// errForeign marks a packet that is not a heartbeat of this cluster; it is ignored.
var errForeign = errors.New("not a heartbeat of this cluster")

type packet struct {
	judge.Heartbeat
	echo lease.Echo // of an unmarshalled one; appendEcho writes it

	released releasedList // likewise, by appendReleased

	hugePages *HugePages // likewise, by appendHugePages; nil if the heartbeat has none
}

// seal appends the proof that a heartbeat was made with the key. b may be sealed again after that.
func seal(b, key []byte) []byte {
	return append(slices.Clip(b), proof(b, key)...)
}

func proof(b, key []byte) []byte {
	return mac.Append(nil, key, b)[:sealLength]
}

// open reads a sealed heartbeat.
func (d *Detector) open(b []byte) (packet, error) {
	end := len(b) - sealLength
	if end < 0 || !hmac.Equal(b[end:], proof(b[:end], d.cfg.Key)) {
		return packet{}, errForeign
	}
	return unmarshal(b[:end], d.cluster)
}

func clusterHash(name string) uint64 {
	h := fnv.New64a()
	h.Write([]byte(name))
	return h.Sum64()
}

// marshal drops the suspects that do not fit: a node that suspects so many is more
// likely the one cut off.
func (p packet) marshal(cluster uint64) []byte {
	b := append(make([]byte, 0, 128), magic...)
	b = binary.BigEndian.AppendUint64(b, cluster)
	b = binary.BigEndian.AppendUint64(b, p.Incarnation)
	b = binary.BigEndian.AppendUint64(b, p.Sequence)
	b = binary.BigEndian.AppendUint64(b, p.MemoryFree)
	b = append(b, 0)
	for _, n := range append([]string{p.Sender}, p.Suspects...) {
		if len(n) > MaxName || len(b)+1+len(n) >= maxPacket-echoLength-sealLength || b[headLength-1] == 255 {
			break
		}
		b = append(append(b, byte(len(n))), n...)
		b[headLength-1]++
	}
	return b
}

func unmarshal(b []byte, cluster uint64) (packet, error) {
	var p packet
	if len(b) < headLength || string(b[:8]) != magic || binary.BigEndian.Uint64(b[8:]) != cluster {
		return p, errForeign
	}
	p.Incarnation = binary.BigEndian.Uint64(b[16:])
	p.Sequence = binary.BigEndian.Uint64(b[24:])
	p.MemoryFree = binary.BigEndian.Uint64(b[32:])
	rest := b[headLength:]
	for i := range int(b[headLength-1]) {
		if len(rest) == 0 || rest[0] == 0 || rest[0] > MaxName || len(rest) < 1+int(rest[0]) {
			return p, fmt.Errorf("%w: name %d is truncated or empty", errForeign, i)
		}
		name := string(rest[1 : 1+rest[0]])
		rest = rest[1+len(name):]
		if i == 0 {
			p.Sender = name
		} else {
			p.Suspects = append(p.Suspects, name)
		}
	}
	if p.Sender == "" {
		return p, fmt.Errorf("%w: no sender", errForeign)
	}
	p.parseExtensions(rest)
	return p, nil
}
