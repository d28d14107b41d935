//go:build ignore

// The programs at taps and devices of ours, but for those of package steer. compile.sh makes taps.o of them.

#include <stddef.h>
#include <linux/bpf.h>
#include <linux/if_ether.h>
#include <linux/in.h>
#include <linux/ip.h>
#include <linux/ipv6.h>
#include <linux/pkt_cls.h>
#include <linux/udp.h>
#include <bpf/bpf_endian.h>
#include <bpf/bpf_helpers.h>

char __license[] SEC("license") = "Apache-2.0";

// What becomes of a packet. PASS: the next filter decides, as if this one were not there.
enum { PASS = TC_ACT_UNSPEC, ACCEPT = TC_ACT_OK, DROP = TC_ACT_SHOT };

// What a program is told when it is loaded: Config has the same fields.
const volatile struct {
	__u32 mark;       // of packets that have been here
	__u32 hold;       // the device that keeps packets until the process reads them
	__u32 target;     // where other packets go: the guest's tap, or the tunnel
	__be32 backup[4]; // its address: IPv6, or IPv4 mapped to it
	__u32 padding;
	__u64 mac;        // the bytes of the guest's address, followed by zeros
} config = {};

// The programs of each kind share one of these with the process, where a type in Go has the same fields. Times are those of Deadline.
#define SHARED(name) volatile struct name name SEC(".data." #name) = {}

struct gate {
	__u64 deadline, dropped, dropped_bytes;
};
SHARED(gate);

enum { RANGES = 32 };
struct bypass {
	__u64 deadline;
	__u32 bfd, vrrp;
	__u32 ports[RANGES]; // the first port in the upper half and the last in the lower, so that one write changes both; 0 ends the list
};
SHARED(bypass);

struct count {
	__u64 packets, bytes;
};
struct relay {
	struct count in, dropped;
	__u64 late;
	__u64 other_cpu[3]; // the process writes what follows
	struct count out;
	__u64 max_packets, max_bytes;
	__u64 deadline;
};
SHARED(relay);

struct input {
	__u64 numbered, skipped, failed, large, held;
	__u64 pause_until, copying; // the process writes these, and the next
	__u32 omit_bulk;
};
SHARED(input);

// bufferqdisc/input/budget.go describes the budgets and their kinds of traffic.
enum { DIRECT, FLOODED, HEARD, KINDS };
struct meter {
	__u64 price;      // the time that 1024 bytes take at the permitted rate; the process writes it
	__u64 paid_until; // the time at which the packets so far would have ended at that rate
};
struct guest_budget {
	struct meter limit[KINDS], modest[KINDS];
	__u64 refused[KINDS];
};
SHARED(guest_budget);

enum { CPU_SLOTS = 128 };
struct host_budget {
	struct meter limit[KINDS];
	struct last_frame {
		__u64 hash, tap;
	} last[CPU_SLOTS];
};
SHARED(host_budget);

#define ADD(counter, n) __sync_fetch_and_add(&(counter), n)

// gate_tap drops and counts the packets that come at the deadline or later.
SEC("tc") int gate_tap(struct __sk_buff *skb)
{
	if (bpf_ktime_get_boot_ns() < gate.deadline)
		return PASS;
	ADD(gate.dropped, 1);
	ADD(gate.dropped_bytes, skb->len);
	return DROP;
}

enum { PROTOCOL_VRRP = 112, FRAGMENT_BITS = 0x3fff, VLAN_TAG = 4, FIRST_EPHEMERAL_PORT = 32768 };
enum { BFD_CONTROL = 3784, BFD_ECHO = 3785, BFD_MULTIHOP = 4784, BFD_ON_LAG = 6784 };

// ip_protocol returns the protocol of an IP packet, and sets the offset of its payload. It returns -1 for other frames and for IPv4
// fragments. It does not skip IPv6 extension headers, which include those of fragments.
static __always_inline int ip_protocol(struct __sk_buff *skb, __u32 *payload)
{
	__u32 at = ETH_HLEN;
	__be16 type = 0;

	for (int tags = 0; tags <= 2; tags++, at += VLAN_TAG) {
		if (bpf_skb_load_bytes(skb, at - sizeof(type), &type, sizeof(type)))
			return -1;
		if (type != bpf_htons(ETH_P_8021Q) && type != bpf_htons(ETH_P_8021AD))
			break;
	}
	if (type == bpf_htons(ETH_P_IP)) {
		struct iphdr ip = {};

		if (bpf_skb_load_bytes(skb, at, &ip, sizeof(ip)) || ip.version != 4 || ip.ihl < 5 || ip.frag_off & bpf_htons(FRAGMENT_BITS))
			return -1;
		*payload = at + ip.ihl * 4;
		return ip.protocol;
	}
	if (type == bpf_htons(ETH_P_IPV6)) {
		struct ipv6hdr ip = {};

		if (bpf_skb_load_bytes(skb, at, &ip, sizeof(ip)) || ip.version != 6)
			return -1;
		*payload = at + sizeof(ip);
		return ip.nexthdr;
	}
	return -1;
}

// is_bfd also checks the source port, to exclude a server's reply to a client that happens to use one of BFD's ports.
static __always_inline int is_bfd(__u16 from, __u16 to)
{
	return (to == BFD_CONTROL || to == BFD_ECHO || to == BFD_MULTIHOP || to == BFD_ON_LAG) && (from >= FIRST_EPHEMERAL_PORT || from == to);
}

// bypasses reports whether a packet may leave without waiting for a checkpoint.
static __always_inline int bypasses(struct __sk_buff *skb)
{
	struct udphdr udp = {};
	__u32 payload = 0;

	if (bpf_ktime_get_boot_ns() >= bypass.deadline)
		return 0;
	int protocol = ip_protocol(skb, &payload);
	if (protocol == PROTOCOL_VRRP)
		return bypass.vrrp;
	if (protocol != IPPROTO_UDP || bpf_skb_load_bytes(skb, payload, &udp, sizeof(udp)))
		return 0;
	__u16 from = bpf_ntohs(udp.source);
	if (bypass.bfd && is_bfd(from, bpf_ntohs(udp.dest)))
		return 1;
	for (int i = 0; i < RANGES; i++) {
		__u32 range = bypass.ports[i];

		if (!range)
			break;
		if (from >= range >> 16 && from <= (range & 0xffff))
			return 1;
	}
	return 0;
}

// plug_bypass is for the guest's tap, before the redirect to the plug.
SEC("tc") int plug_bypass(struct __sk_buff *skb)
{
	return bypasses(skb) ? ACCEPT : PASS;
}

// plug_notice is for the plug's packet socket. It keeps one byte of each packet that is held.
SEC("socket") int plug_notice(struct __sk_buff *skb)
{
	return !bypasses(skb);
}

// relay_hold is for the guest's tap. It redirects a packet without the mark to the hold TAP and counts it, or drops it over a limit.
// A packet with the mark passes, and loses the mark, which could mean something to the host's own rules.
static __always_inline int relay_hold(struct __sk_buff *skb)
{
	__u64 bytes = skb->len;

	if (skb->mark == config.mark) {
		skb->mark = 0;
		return ACCEPT;
	}
	if (relay.in.packets - relay.out.packets + 1 > relay.max_packets || relay.in.bytes - relay.out.bytes + bytes > relay.max_bytes) {
		ADD(relay.dropped.packets, 1);
		ADD(relay.dropped.bytes, bytes);
		return DROP;
	}
	ADD(relay.in.packets, 1);
	ADD(relay.in.bytes, bytes);
	return bpf_redirect(config.hold, 0);
}

SEC("tc") int relay_tap(struct __sk_buff *skb)
{
	return relay_hold(skb);
}

// relay_bypass replaces relay_tap for a guest with unbuffered traffic.
SEC("tc") int relay_bypass(struct __sk_buff *skb)
{
	return skb->mark != config.mark && bypasses(skb) ? ACCEPT : relay_hold(skb);
}

// relay_release is for the release TAP. It marks each packet and hands it to the guest's tap, as if that had received it. After the
// deadline it drops the packet and counts it: the process may be stopped at any packet, and go on when another host runs the guest.
SEC("tc") int relay_release(struct __sk_buff *skb)
{
	if (bpf_ktime_get_boot_ns() >= relay.deadline) {
		ADD(relay.late, 1);
		return DROP;
	}
	skb->mark = config.mark;
	return bpf_redirect(config.target, BPF_F_INGRESS);
}

// BULK is the size from which a TCP segment counts as part of a bulk transfer, in bytes.
#define BULK 8192

static __always_inline int is_bulk(struct __sk_buff *skb)
{
	__u8 protocol = 0;

	if (!skb->gso_size || skb->len < BULK)
		return 0;
	if (skb->protocol == bpf_htons(ETH_P_IP))
		bpf_skb_load_bytes(skb, ETH_HLEN + 9, &protocol, 1);
	else if (skb->protocol == bpf_htons(ETH_P_IPV6))
		bpf_skb_load_bytes(skb, ETH_HLEN + 6, &protocol, 1);
	return protocol == IPPROTO_TCP;
}

enum {
	BURST = 250000000, // how far traffic may be ahead of its rate, in nanoseconds
	PACKET_COST = 128, // the bytes that the tunnel adds to a packet, rounded up
};

static __always_inline void charge(volatile struct meter *m, __u64 now, __u64 bytes)
{
	if (m->paid_until < now) // A race can only forgive the packets that other CPUs are handling at this moment.
		m->paid_until = now;
	ADD(m->paid_until, bytes * m->price >> 10);
}

// within_budget charges a packet to the guest and the host, or counts it as refused. Modest traffic may take the host twice
// as far ahead of its rate, so it still passes when other guests have used up the host's budget.
static __always_inline int within_budget(struct __sk_buff *skb, const int kind)
{
	__u64 now = bpf_ktime_get_boot_ns(), bytes = skb->len + PACKET_COST;
	int modest = guest_budget.modest[kind].paid_until <= now + BURST;

	if (guest_budget.limit[kind].paid_until > now + BURST || host_budget.limit[kind].paid_until > now + (modest ? 2 * BURST : BURST)) {
		ADD(guest_budget.refused[kind], 1);
		return 0;
	}
	if (modest)
		charge(&guest_budget.modest[kind], now, bytes);
	charge(&guest_budget.limit[kind], now, bytes);
	charge(&host_budget.limit[kind], now, bytes);
	return 1;
}

// is_flooded reports whether a frame is multicast, or has just been given to another tap. A bridge floods a frame for an
// unknown address to one port after another, on one CPU.
static __always_inline int is_flooded(struct __sk_buff *skb)
{
	volatile struct last_frame *last = &host_budget.last[bpf_get_smp_processor_id() % CPU_SLOTS];
	__u64 head[8] = {}, hash = skb->len;

	if (bpf_skb_load_bytes(skb, 0, head, sizeof(head)))
		bpf_skb_load_bytes(skb, 0, head, ETH_HLEN);
	if (head[0] & 1)
		return 1;
	for (int i = 0; i < 8; i++)
		hash = (hash ^ hash >> 32 ^ head[i]) * 0x9e3779b97f4a7c15;
	int repeated = last->hash == hash && last->tap != skb->ifindex;
	last->hash = hash;
	last->tap = skb->ifindex;
	return repeated;
}

static __always_inline int may_copy(struct __sk_buff *skb)
{
	if (!input.copying || input.omit_bulk && is_bulk(skb))
		return 0;
	return is_flooded(skb) ? within_budget(skb, FLOODED) : within_budget(skb, DIRECT);
}

// input_copy is for the egress of the guest's tap. It clones each packet to the tunnel device, and the packet goes on to the guest.
// It only counts a packet that is not to be copied. During a pause it redirects the packet to the hold TAP,
// and counts it before. When that device is gone, and with it the process that would send the packet on, the packet passes, so that no
// guest loses its network (I6).
//
// A packet with the mark came out of a tunnel of ours, and was flooded back by a bridge that carries both networks. It is not copied
// again, as that would never end.
SEC("tc") int input_copy(struct __sk_buff *skb)
{
	__u64 until;

	if (skb->mark == config.mark)
		return PASS;
	if (!may_copy(skb)) {
		ADD(input.skipped, 1);
		if (skb->gso_size)
			ADD(input.large, 1);
	} else if (bpf_clone_redirect(skb, config.target, 0)) {
		ADD(input.failed, 1);
	}
	until = input.pause_until;
	if (!until || bpf_ktime_get_boot_ns() >= until)
		return PASS;
	ADD(input.held, 1);
	if (!bpf_clone_redirect(skb, config.hold, 0))
		return DROP;
	ADD(input.held, -1);
	return PASS;
}

// input_number is for the tunnel device. It gives each packet the next number, as its VNI, and the backup's address, and counts the
// large ones. If it cannot, it drops the packet.
SEC("tc") int input_number(struct __sk_buff *skb)
{
	struct bpf_tunnel_key key = {.tunnel_id = (ADD(input.numbered, 1) + 1) & 0xffffff, .tunnel_ttl = 64};
	__u64 flags = BPF_F_TUNINFO_IPV6;

	if (skb->gso_size)
		ADD(input.large, 1);
	// The backup accepts one source port. Linux 7 chooses it by the packet's hash out of the tunnel's range, with the last one in it, and the
	// range cannot have less than two. Before, the last one was never chosen.
	bpf_set_hash(skb, 1);
	if (!config.backup[0] && !config.backup[1] && config.backup[2] == bpf_htonl(0xffff)) {
		key.remote_ipv4 = bpf_ntohl(config.backup[3]);
		flags = BPF_F_ZERO_CSUM_TX; // as RFC 7348 wants it over IPv4
	} else {
		for (int i = 0; i < 4; i++)
			key.remote_ipv6[i] = config.backup[i];
	}
	skb->mark = config.mark;
	// Older kernels know the key up to tunnel_label.
	return bpf_skb_set_tunnel_key(skb, &key, offsetof(struct bpf_tunnel_key, local_ipv4), flags) ? DROP : PASS;
}

// input_listen is for a packet socket at a port of the standby's bridge. It accepts packets to the guest's address, and
// multicast within the budget. It accepts none that the guest has sent, and none with a VLAN tag, which the socket would not show.
SEC("socket") int input_listen(struct __sk_buff *skb)
{
	__u64 to = 0, from = 0, guest = config.mac;

	if (skb->vlan_present || bpf_skb_load_bytes(skb, 0, &to, ETH_ALEN) || bpf_skb_load_bytes(skb, ETH_ALEN, &from, ETH_ALEN) || from == guest)
		return 0;
	return to == guest || to & 1 && within_budget(skb, HEARD) ? skb->len : 0;
}

// input_hold redirects each packet to the hold TAP, or lets it pass when that is gone, as input_copy does.
SEC("tc") int input_hold(struct __sk_buff *skb)
{
	return bpf_clone_redirect(skb, config.hold, 0) ? PASS : DROP;
}
