//go:build ignore

// The two programs at each tap of a member: steer.go says what they are for. "go generate" compiles them.

#include <stdbool.h>
#include <linux/bpf.h>
#include <linux/icmpv6.h>
#include <linux/if_ether.h>
#include <linux/in.h>
#include <linux/ip.h>
#include <linux/ipv6.h>
#include <linux/pkt_cls.h>
#include <linux/tcp.h>
#include <bpf/bpf_endian.h>
#include <bpf/bpf_helpers.h>

#define memcpy __builtin_memcpy
#define inline static __always_inline

char __license[] SEC("license") = "Apache-2.0";

enum { SLOTS = 16, MEMBERS = 8 };

// tap is what a program knows of its tap. It never changes, so the kernel leaves out what is for other taps.
struct tap {
	__u8 mac[MEMBERS][8]; // of all members on this network, with 2 octets that are not used
	__u8 link_local[16];  // the IPv6 address that this member has by its MAC
	__u8 sent_on[6];      // source address of what it sends on, but for its last octet
	__u8 members, member;
	__u32 index;
	__u32 bridge;         // frames for other members leave by it
	__u64 ended;          // for how long a flow counts after its end, in ns
	bool by_client, divided, has_own;
};

const volatile struct tap config = {};

// this_tap hides from the compiler that config is constant: it would take it for empty.
inline const struct tap *this_tap(void)
{
	const struct tap *t = (const struct tap *)&config;
	barrier_var(t);
	return t;
}

// name is what the tables call a flow. The two ends are in an order that is the same in both directions. An IPv4 address is the last four octets.
struct name {
	__u8 addr[2][16];
	__u8 port[2][2]; // in the order of the network. Of a ping, the identifier and 0
	__u8 proto;
	__u8 pad[3];
} __attribute__((aligned(8)));

// record is what is known of a flow.
struct record {
	__u64 last;  // when its last packet came: bpf_ktime_get_coarse_ns
	__u32 began; // the same clock, in seconds
	__u8 owner;  // the member that has its state
	__u8 flags;
	__u8 slot;
	__u8 pad;
};

enum {
	CLOSED = 1,   // a FIN or RST came
	BY_GUEST = 2, // the guest began it, in a slot of another member: nobody there waits for its end
	ANSWERED = 4, // the guest has sent a packet of it: it does not drop them all
	BEGUN = 8,    // the guest has sent its first one
};

// message is an address at a tap: one that its guest has, or that it asks for.
struct message {
	__u8 addr[16];
	__u32 tap;
	__u32 pad;
} __attribute__((aligned(8)));

// state is what the programs of all taps of a guest go by: see Split.
struct state {
	__u8 owner[SLOTS], prev[SLOTS];
	__u8 hidden, asleep, member, informed;
	__u8 group[4]; // see Guest.group: numbers of members are those of one group
	__u64 silent;  // ns
};

struct packets {
	__u64 direct, detoured, dropped;
};

// The tables of a guest. The programs of all its taps use the same, but for own. Hosts in an upgrade find them by these names.
#define TABLE(name, kind, most, k, v) \
	struct { \
		__uint(type, BPF_MAP_TYPE_##kind); \
		__uint(max_entries, most); \
		__type(key, k); \
		__type(value, v); \
	} name SEC(".maps")

TABLE(hamgr_seen, LRU_HASH, 1 << 18, struct name, struct record);  // as many as Linux's own connection tracking on a host with much memory
TABLE(hamgr_young, LRU_HASH, 1 << 16, struct name, struct record); // the same, of flows that had one packet so far, or are no more than SYNs
TABLE(hamgr_frags, LRU_HASH, 4096, struct name, __u32);            // a name with the identification instead of the ports, to the ports
TABLE(hamgr_said, LRU_HASH, 4096, struct message, __u32);          // the guest says it has the address
TABLE(hamgr_asked, LRU_HASH, 4096, struct message, __u8[16]);      // a hidden guest asks for it, to the address that it asks from
TABLE(hamgr_state, ARRAY, 1, __u32, struct state);
TABLE(hamgr_count, ARRAY, 1, __u32, struct packets);
TABLE(own, HASH, 1, __u8[16], __u8);                               // addresses that no other member has

inline void *only(void *table)
{
	__u32 first = 0;
	return bpf_map_lookup_elem(table, &first);
}

#define COUNT(kind) \
	({ \
		struct packets *n = only(&hamgr_count); \
		if (n) \
			__sync_fetch_and_add(&n->kind, 1); \
	})

// What becomes of a frame. It is never accepted: later filters see what passes.
enum { PASS = TC_ACT_UNSPEC };

inline int drop(void)
{
	COUNT(dropped);
	return TC_ACT_SHOT;
}

// frame is how one begins. IP's header is aligned.
struct frame {
	__u16 pad;
	struct ethhdr eth;
	union {
		struct iphdr ip4;
		struct ipv6hdr ip6;
		__be16 arp[4]; // the last one is the operation
	};
};

// Addresses of IP are aligned, those of Ethernet to two octets.
inline bool same(const void *a, const void *b)
{
	const __u64 *x = a, *y = b;
	return x[0] == y[0] && x[1] == y[1];
}

inline bool same_mac(const void *a, const void *b)
{
	const __u16 *x = a, *y = b;
	return x[0] == y[0] && x[1] == y[1] && x[2] == y[2];
}

inline bool is_own(const __u8 *addr)
{
	return this_tap()->has_own && bpf_map_lookup_elem(&own, addr);
}

// from_member says that a frame comes from another member's card.
inline bool from_member(const struct frame *f)
{
	const struct tap *t = this_tap();
#pragma unroll
	for (int i = 0; i < MEMBERS; i++)
		if (i < t->members && i != t->member && same_mac(f->eth.h_source, t->mac[i]))
			return true;
	return false;
}

// While the program reads a packet, the first end of the flow is the one on the tap's side: who sends to the guest, or who gets what the guest
// sends. The other is the guest, or somebody behind it.
enum { PEER, SELF };

struct packet {
	struct __sk_buff *skb;
	__u32 at; // what follows what was read
	__u32 is;
	struct name flow;
};

enum {
	CAN_BEGIN = 1, // it can be the first of a flow, as a datagram can
	BEGINS = 2,    // it is: a SYN without ACK
	HANDSHAKE = 4, // it is a SYN, perhaps with ACK
	CLOSING = 8,   // it is a FIN or RST
	IS_ERROR = 16, // it is an ICMP error about a packet of the flow
};

// Types of ICMP messages (RFC 792). Those of ICMPv6 are in its header.
enum { ECHO_REPLY = 0, UNREACHABLE = 3, ECHO = 8, TIME_EXCEEDED = 11, BAD_HEADER = 12 };

// read_icmp reads pings and errors. The identifier of a ping is the port of who asks.
inline bool read_icmp(struct packet *p, int from, bool outer, bool to_guest)
{
	struct icmp6hdr icmp = {}; // the other one is the same
	bool v6 = p->flow.proto == IPPROTO_ICMPV6;
	if (bpf_skb_load_bytes(p->skb, p->at, &icmp, sizeof(icmp)))
		return false;
	bool asks = icmp.icmp6_type == (v6 ? ICMPV6_ECHO_REQUEST : ECHO);
	if (asks || icmp.icmp6_type == (v6 ? ICMPV6_ECHO_REPLY : ECHO_REPLY)) {
		*(__u16 *)p->flow.port[from] = asks ? icmp.icmp6_identifier : 0;
		*(__u16 *)p->flow.port[!from] = asks ? 0 : icmp.icmp6_identifier;
		p->is |= asks && outer ? CAN_BEGIN : 0;
		return true;
	}
	p->is = IS_ERROR;
	p->at += sizeof(icmp);
	return outer && to_guest && (v6 ? icmp.icmp6_type <= ICMPV6_PARAMPROB :
		icmp.icmp6_type == UNREACHABLE || icmp.icmp6_type == TIME_EXCEEDED || icmp.icmp6_type == BAD_HEADER);
}

// read_ip names the flow of a packet that one of its ends has sent. False: it has none that counts here. Only the first fragment has the ports,
// and leaves them for the others.
inline bool read_ip(struct packet *p, const struct frame *f, bool v6, int from, bool outer, bool to_guest)
{
	struct name *flow = &p->flow, fragment;
	struct tcphdr l4 = {}; // others begin with the ports, too
	bool divided = false, later = false;
	__u32 id = 0;
	if (v6) {
		memcpy(flow->addr[from], &f->ip6.saddr, 16);
		memcpy(flow->addr[!from], &f->ip6.daddr, 16);
		flow->proto = f->ip6.nexthdr;
		p->at += sizeof(f->ip6);
		if (flow->proto == IPPROTO_FRAGMENT) {
			struct { __u8 next, reserved; __be16 offset; __u32 id; } header = {};
			if (bpf_skb_load_bytes(p->skb, p->at, &header, sizeof(header)))
				return false;
			flow->proto = header.next;
			p->at += sizeof(header);
			divided = true, later = header.offset & bpf_htons(0xfff8), id = header.id;
		}
	} else {
		memcpy(flow->addr[from] + 12, &f->ip4.saddr, 4);
		memcpy(flow->addr[!from] + 12, &f->ip4.daddr, 4);
		flow->proto = f->ip4.protocol;
		p->at += f->ip4.ihl * 4;
		divided = f->ip4.frag_off & bpf_htons(0x3fff), later = f->ip4.frag_off & bpf_htons(0x1fff), id = f->ip4.id;
	}
	if (divided) {
		if (later && !(outer && to_guest))
			return false;
		fragment = *flow;
		memcpy(fragment.port, &id, 4);
		if (later) {
			void *ports = bpf_map_lookup_elem(&hamgr_frags, &fragment);
			if (!ports)
				return false;
			memcpy(flow->port, ports, 4);
			p->is |= flow->proto == IPPROTO_TCP ? 0 : CAN_BEGIN;
			return true;
		}
	}
	if (flow->proto == IPPROTO_ICMP || flow->proto == IPPROTO_ICMPV6)
		return read_icmp(p, from, outer, to_guest);
	if (flow->proto != IPPROTO_TCP && outer)
		p->is |= CAN_BEGIN;
	if (flow->proto != IPPROTO_TCP && flow->proto != IPPROTO_UDP && flow->proto != IPPROTO_SCTP)
		return true;
	if (bpf_skb_load_bytes(p->skb, p->at, &l4, flow->proto == IPPROTO_TCP && outer ? 14 : 4))
		return false;
	if (l4.fin || l4.rst)
		p->is |= CLOSING;
	else if (l4.syn)
		p->is |= l4.ack ? HANDSHAKE : CAN_BEGIN | BEGINS | HANDSHAKE;
	memcpy(flow->port[from], &l4.source, 2);
	memcpy(flow->port[!from], &l4.dest, 2);
	if (divided && outer && to_guest)
		bpf_map_update_elem(&hamgr_frags, &fragment, flow->port, BPF_ANY);
	return true;
}

// order gives both directions of a flow the same name.
inline void order(struct name *flow)
{
	__u64 a[2], b[2];
	memcpy(a, flow->addr[0], 16);
	memcpy(b, flow->addr[1], 16);
	if (a[0] < b[0] || a[0] == b[0] && a[1] <= b[1])
		return;
	memcpy(flow->addr[0], b, 16);
	memcpy(flow->addr[1], a, 16);
	__u16 port = *(__u16 *)flow->port[0];
	memcpy(flow->port[0], flow->port[1], 2);
	memcpy(flow->port[1], &port, 2);
}

// remember makes a flow known that begins now.
inline void remember(const struct packet *p, __u64 now, __u8 owner, __u8 slot, __u8 flags)
{
	struct record r = {.last = now, .began = now / 1000000000, .owner = owner, .flags = flags | (p->is & CLOSING ? CLOSED : 0), .slot = slot};
	bpf_map_update_elem(&hamgr_young, &p->flow, &r, BPF_ANY);
}

// What the next host is to do with a frame that it does not know to be its own member's. That host may not know the newest of these, as a
// backup, and this one may have gone by slots that have changed. So a frame is sent on three times at most.
enum {
	DECIDE = 1, // another member gets it if it is known to have the flow, or else by its slot
	KEEP = 2,   // another member gets it if it is known to have the flow
	LAST = 3,   // the member gets it
};

inline int deliver(void)
{
	COUNT(direct);
	return PASS;
}

inline int send(struct __sk_buff *skb, __u8 member, __u8 todo)
{
	const struct tap *t = this_tap();
	struct ethhdr eth;
	if (member >= t->members)
		return deliver();
	memcpy(eth.h_dest, t->mac[member % MEMBERS], ETH_ALEN);
	memcpy(eth.h_source, t->sent_on, ETH_ALEN);
	eth.h_source[5] = todo;
	bpf_skb_store_bytes(skb, 0, &eth, 2 * ETH_ALEN, 0);
	COUNT(detoured);
	return bpf_redirect(t->bridge, 0);
}

// is_another says that a packet of a known flow begins another one with the same ports. After the end, a SYN does. So does what comes much later:
// a backup was told of the end, but not of the SYN, which went elsewhere. Datagrams have no end, but a long silence.
inline bool is_another(const struct packet *p, const struct record *r, const struct state *s, __s64 idle)
{
	if (r->flags & CLOSED)
		return p->is & BEGINS || idle > (__s64)this_tap()->ended;
	return p->is & CAN_BEGIN && s->silent && idle > (__s64)s->silent;
}

// slot_of is a function of its own, so that the kernel does not know its result: without ports it would be a constant, and the kernel's checks
// for processes without CAP_PERFMON want the same at each way through the program.
__noinline __u32 slot_of(__u32 bits)
{
	return bits % SLOTS;
}

// serve says who gets a packet to the guest, or notes one that it sends.
inline int serve(struct packet *p, const struct frame *f, const struct state *s, bool to_guest)
{
	const struct tap *t = this_tap();
	struct name *flow = &p->flow;
	if (is_own(flow->addr[SELF]))
		return PASS;
	// Linux clients take even ports, so the lowest bit says nothing.
	__u32 slot = slot_of(t->by_client ? flow->addr[PEER][15] : (flow->port[PEER][1] ^ flow->port[SELF][1]) >> 1) & (SLOTS - 1);
	order(flow);
	bool detoured = to_guest && *(__u32 *)f->eth.h_source == *(__u32 *)t->sent_on;
	__u8 todo = detoured ? f->eth.h_source[5] : DECIDE;
	__u64 now = bpf_ktime_get_coarse_ns();

	struct record *r = bpf_map_lookup_elem(&hamgr_seen, flow);
	if (!r && (r = bpf_map_lookup_elem(&hamgr_young, flow)) && to_guest && !(p->is & (HANDSHAKE | IS_ERROR)) &&
	    (p->is & CAN_BEGIN || r->owner != t->member || r->flags & ANSWERED)) {
		// The second packet to the guest makes a flow an old one; of TCP, the first without SYN, if the guest has let one pass. So a flood of
		// SYNs pushes out nothing but its like.
		struct record old = *r;
		bpf_map_update_elem(&hamgr_seen, flow, &old, BPF_ANY);
		bpf_map_delete_elem(&hamgr_young, flow);
		r = bpf_map_lookup_elem(&hamgr_seen, flow);
		if (!r)
			return PASS;
	}
	if (r && !(p->is & IS_ERROR)) {
		// What another host has sent on was known there, or an earlier connection with the same ports was, whose end passed there.
		if (is_another(p, r, s, now - r->last) || detoured && r->owner != t->member && p->is & BEGINS) {
			bpf_map_delete_elem(&hamgr_seen, flow); // else its next packet would go to the old one's member
			bpf_map_delete_elem(&hamgr_young, flow);
			r = 0;
		} else {
			r->last = now;
			r->flags |= (p->is & CLOSING ? CLOSED : 0) | (to_guest ? 0 : ANSWERED);
		}
	}
	if (!to_guest) {
		if (!r && p->is & CAN_BEGIN) // a late answer to a flow that has ended must not make it known again
			remember(p, now, t->member, slot, ANSWERED | BEGUN | (s->owner[slot] == t->member ? 0 : BY_GUEST));
		return PASS;
	}
	if (r)
		return r->owner == t->member || todo == LAST ? deliver() : send(p->skb, r->owner, detoured ? LAST : KEEP);

	// Nobody here knows the flow.
	__u8 owner = s->owner[slot], prev = s->prev[slot];
	bool foreign = owner != t->member && prev != t->member && !(p->is & CAN_BEGIN); // the middle of a flow in another member's slot
	if (detoured && todo == DECIDE && foreign) {
		todo = KEEP; // the other host knows of a split before this one, and the flow began before it
	} else if (detoured && (todo != DECIDE || owner != t->member)) {
		owner = t->member; // or nobody has told the other host yet that the slot is another member's
	} else if (!detoured && s->hidden && !s->informed && !(p->is & BEGINS)) {
		owner = prev; // nobody has heard a hidden member: this was sent to a wrong address, and may be of any age
	} else if (owner != t->member) {
		todo = owner == prev ? KEEP : todo; // it was nobody else's before: there is no need to send it back
	} else if (!(p->is & CAN_BEGIN)) {
		owner = prev; // the middle of a flow that began when the slot was another member's, and was silent since this host watches
		todo = detoured ? KEEP : todo;
	}
	// It is known here when the slot goes to another member. Nothing else would tell a datagram in the middle of it from a first one.
	if (owner == t->member ? !(p->is & IS_ERROR) : p->is & CAN_BEGIN)
		remember(p, now, owner, slot, 0);
	return owner == t->member ? deliver() : send(p->skb, owner, todo);
}

// What tells others where an address is: ARP (RFC 826) and neighbour discovery (RFC 4861). A hidden member is not heard with what it says about
// shared addresses, and hears nothing about them. It can ask for others, but the question does not say who asks.
enum {
	ROUTER_SOLICITATION = 133,
	SOLICITATION = 135,
	ADVERTISEMENT = 136,

	ARP_SENDER = 28, // places in a frame
	ARP_TARGET = 38,
	IP6_SOURCE = ETH_HLEN + 8,
	IP6_DEST = ETH_HLEN + 24,
	ICMP6 = ETH_HLEN + sizeof(struct ipv6hdr),
};

// What a message does besides: it asks for another address, or answers. Then the frame also has the address of who asks.
enum { NOTHING, BY_ARP, BY_ND };

// readdress writes the new address into an IPv6 header and corrects the checksum for it.
inline void readdress(struct __sk_buff *skb, __u32 at, __u8 *old, __u8 *new)
{
	__s64 sum = bpf_csum_diff((__be32 *)old, 16, (__be32 *)new, 16, 0);
	bpf_l4_csum_replace(skb, ICMP6 + 2, 0, sum, BPF_F_PSEUDO_HDR);
	bpf_skb_store_bytes(skb, at, new, 16, 0);
}

// says is for what the guest says: that it has an address, and perhaps that it asks for another.
inline int says(struct __sk_buff *skb, const struct state *s, struct message *said, struct message *asked, int asks)
{
	const struct tap *t = this_tap();
	__u8 new[16] __attribute__((aligned(8))) = {};
	__u32 yes = 1;
	if (same(said->addr, new)) {
		// A probe: does somebody else have this address? Or the question passes a second time, as an output buffer had it.
		return !s->hidden || is_own(asked->addr) || bpf_map_lookup_elem(&hamgr_asked, asked) ? PASS : drop();
	}
	if (same(said->addr, t->link_local))
		return PASS; // nobody else has it
	bpf_map_update_elem(&hamgr_said, said, &yes, BPF_ANY);
	if (!s->hidden || is_own(said->addr))
		return PASS;
	if (asks == NOTHING)
		return drop();
	bpf_map_update_elem(&hamgr_asked, asked, said->addr, BPF_ANY);
	if (asks == BY_ARP) { // RFC 5227: who has no address yet asks like this, and is answered
		bpf_skb_store_bytes(skb, ARP_SENDER, new, 4, 0);
	} else {
		memcpy(new, t->link_local, 16);
		readdress(skb, IP6_SOURCE, said->addr, new);
	}
	return PASS;
}

// hears is for what the guest hears: somebody says to have an address, and perhaps answers.
inline int hears(struct __sk_buff *skb, const struct frame *f, struct state *s, struct message *said, struct message *asked, int answers)
{
	const struct tap *t = this_tap();
	__u8 none[16] __attribute__((aligned(8))) = {};
	if (same_mac(f->eth.h_source, t->mac[t->member]))
		return PASS; // Announce
	if (!s->hidden) {
		if (!from_member(f)) {
			bpf_map_delete_elem(&hamgr_said, said); // somebody else has it: it is not to be announced as this guest's
		} else if (bpf_map_lookup_elem(&hamgr_said, said)) { // it has taken over, and this host has perhaps not heard of it
			s->hidden = 1;
			s->informed = 1; // this host has seen all flows begin until now
		}
		return PASS;
	}
	__u8 *asker = answers ? bpf_map_lookup_elem(&hamgr_asked, said) : 0;
	if (!asker) {
		if (is_own(asked->addr))
			return PASS;
		if (bpf_map_lookup_elem(&hamgr_said, said) || !answers && bpf_map_lookup_elem(&hamgr_said, asked))
			return drop();
		return from_member(f) ? drop() : PASS; // it has the same addresses, perhaps some that this guest has not said yet
	}
	if (answers == BY_ARP && same(asked->addr, none)) {
		bpf_skb_store_bytes(skb, ARP_TARGET, asker + 12, 4, 0);
	} else if (answers == BY_ND && same(asked->addr, t->link_local)) {
		memcpy(none, asker, 16);
		readdress(skb, IP6_DEST, asked->addr, none);
	}
	return PASS;
}

inline int arp(struct __sk_buff *skb, const struct frame *f, struct state *s, bool to_guest)
{
	struct message said = {.tap = this_tap()->index}, asked = said;
	if (bpf_skb_load_bytes(skb, ARP_SENDER, said.addr + 12, 4) || bpf_skb_load_bytes(skb, ARP_TARGET, asked.addr + 12, 4))
		return PASS;
	if (to_guest)
		return hears(skb, f, s, &said, &asked, f->arp[3] == bpf_htons(2) ? BY_ARP : NOTHING);
	// A question is one for another address. Who asks for an address of its own announces it.
	return says(skb, s, &said, &asked, f->arp[3] == bpf_htons(1) && !same(said.addr, asked.addr) ? BY_ARP : NOTHING);
}

inline int neighbour_discovery(struct __sk_buff *skb, const struct frame *f, struct state *s, __u8 type, bool to_guest)
{
	struct message said = {.tap = this_tap()->index}, asked = said;
	int does = NOTHING;
	memcpy(said.addr, &f->ip6.saddr, 16);
	if (type >= SOLICITATION && bpf_skb_load_bytes(skb, ICMP6 + 8, asked.addr, 16))
		return PASS;
	if (type == ADVERTISEMENT) {
		memcpy(said.addr, asked.addr, 16);
		if (to_guest)
			memcpy(asked.addr, &f->ip6.daddr, 16);
	}
	if (type == (to_guest ? ADVERTISEMENT : SOLICITATION))
		does = BY_ND;
	return to_guest ? hears(skb, f, s, &said, &asked, does) : says(skb, s, &said, &asked, does);
}

inline int steer(struct __sk_buff *skb, bool to_guest)
{
	const struct tap *t = this_tap();
	const __u8 *mac = t->mac[t->member];
	struct state *s = only(&hamgr_state);
	struct frame f = {};
	struct packet p = {.skb = skb, .at = ETH_HLEN};
	if (!s || s->asleep || bpf_skb_load_bytes(skb, 0, &f.eth, ETH_HLEN + sizeof(f.ip4)))
		return PASS;
	// A clone may have taken the other's address along, and switches would send it the other's packets.
	if (!to_guest && !same_mac(f.eth.h_source, mac) && from_member(&f))
		return drop();
	bool v6 = f.eth.h_proto == bpf_htons(ETH_P_IPV6);
	if (v6) {
		__u8 type = 0;
		if (bpf_skb_load_bytes(skb, ETH_HLEN, &f.ip6, sizeof(f.ip6)))
			return PASS;
		if (f.ip6.nexthdr == IPPROTO_ICMPV6) {
			if (bpf_skb_load_bytes(skb, ICMP6, &type, 1))
				return PASS;
			if (type >= ROUTER_SOLICITATION && type <= ADVERTISEMENT)
				return neighbour_discovery(skb, &f, s, type, to_guest);
		}
	} else if (f.eth.h_proto == bpf_htons(ETH_P_ARP)) {
		return arp(skb, &f, s, to_guest);
	} else if (f.eth.h_proto == bpf_htons(ETH_P_RARP)) {
		// A broadcast from the member's own MAC tells the switches where it is, and names no shared address.
		return !to_guest && s->hidden && !(same_mac(f.eth.h_source, mac) && f.eth.h_dest[0] & 1) ? drop() : PASS;
	}
	if (!t->divided || !v6 && f.eth.h_proto != bpf_htons(ETH_P_IP))
		return PASS;
	// What is not for this guest alone, or not from this guest to one other, passes: broadcasts, and what bridges flood.
	if (to_guest ? !same_mac(f.eth.h_dest, mac) : f.eth.h_dest[0] & 1)
		return PASS;
	int from = to_guest ? PEER : SELF;
	if (!read_ip(&p, &f, v6, from, true, to_guest))
		return PASS;
	if (p.is == IS_ERROR) { // it contains the start of the packet that caused it, which went the other way
		v6 = p.flow.proto == IPPROTO_ICMPV6;
		if (bpf_skb_load_bytes(skb, p.at, &f.ip6, v6 ? sizeof(f.ip6) : sizeof(f.ip4)) || !read_ip(&p, &f, v6, !from, false, to_guest))
			return PASS;
	}
	return serve(&p, &f, s, to_guest);
}

SEC("tc") int to_guest(struct __sk_buff *skb)
{
	return steer(skb, true);
}

SEC("tc") int from_guest(struct __sk_buff *skb)
{
	return steer(skb, false);
}
