// A guest without an operating system that keeps the queue of a virtio disk full. A request costs it a few hundred
// instructions, so emulation hardly matters, and it halts while it waits.
//
// QEMU's -kernel option starts it through Multiboot, on a PC with up to 16 disks and one network card, all with legacy
// virtio. It takes commands on UDP port 7080 at 10.78.0.N, where N is the last octet of its MAC address. The structures
// of that protocol have counterparts in client.go, and the rules for blocks and their contents in load.go.

typedef unsigned char u8;
typedef unsigned short u16;
typedef unsigned int u32;
typedef unsigned long long u64;

// The layout of the memory. The program and its variables start at 1 MiB.
enum {
	QueueMemory = 4 << 20, // 64 KiB for each virtio queue
	WriteBuffers = 16 << 20,
	ReadBuffers = 32 << 20,
	BuffersSize = 16 << 20,
	PageSize = 4096,
	SectorSize = 512,
};

// ---- The processor

enum { MultibootMagic = 0x1BADB002 };
__attribute__((section(".multiboot"), used)) static const u32 multiboot[] = {MultibootMagic, 0, -MultibootMagic};

struct __attribute__((packed)) table_register {
	u16 limit;
	const void *base;
};

// The selectors 8 and 16 are flat segments for code and data.
static const u64 segments[] = {0, 0x00CF9A000000FFFF, 0x00CF92000000FFFF};
__attribute__((used)) static const struct table_register gdt = {sizeof segments - 1, segments};
__attribute__((used, aligned(16))) static u8 stack[8192];

__asm__(".globl _start\n"
        "_start: movl $stack+8192, %esp\n"
        "        lgdt gdt\n"
        "        ljmp $8, $1f\n"
        "1:      movw $16, %ax\n"
        "        movw %ax, %ds\n"
        "        movw %ax, %es\n"
        "        movw %ax, %ss\n"
        "        call run\n"
        // Every interrupt only ends the main loop's hlt, and returns with interrupts disabled.
        "wake:   andl $~0x200, 8(%esp)\n"
        "        iret\n");
extern void wake(void);

#define DEFINE_PORT_ACCESS(suffix, type)                                              \
	static void out##suffix(u16 port, type value) {                                   \
		__asm__ volatile("out" #suffix " %0, %1" ::"a"(value), "Nd"(port) : "memory"); \
	}                                                                                 \
	static type in##suffix(u16 port) {                                                \
		type value;                                                                   \
		__asm__ volatile("in" #suffix " %1, %0" : "=a"(value) : "Nd"(port) : "memory"); \
		return value;                                                                 \
	}
DEFINE_PORT_ACCESS(b, u8)
DEFINE_PORT_ACCESS(w, u16)
DEFINE_PORT_ACCESS(l, u32)

static void fence(void) { __asm__ volatile("lock addl $0, (%%esp)" ::: "memory"); }

static void copy(void *to, const void *from, u32 length) {
	__asm__ volatile("rep movsb" : "+D"(to), "+S"(from), "+c"(length)::"memory");
}

enum { MasterPIC = 0x20, SlavePIC = 0xA0, FirstVector = 32, TimerLine = 0, CascadeLine = 2, EndOfInterrupt = 0x20 };

// enable_interrupts routes the lines in a bit mask to wake.
static void enable_interrupts(u32 lines) {
	static u64 gates[FirstVector + 16];
	for (u32 i = 0; i < FirstVector + 16; i++)
		gates[i] = (u64)(((u32)wake & 0xFFFF0000) | 0x8E00) << 32 | 8 << 16 | ((u32)wake & 0xFFFF);
	struct table_register idt = {sizeof gates - 1, gates};
	__asm__ volatile("lidt %0" ::"m"(idt) : "memory");

	// Each 8259 takes four words of initialization, and then its mask. The master ends its interrupts automatically.
	const u8 master[] = {FirstVector, 1 << CascadeLine, 3, ~(lines | 1 << CascadeLine)};
	const u8 slave[] = {FirstVector + 8, CascadeLine, 1, ~lines >> 8};
	outb(MasterPIC, 0x11);
	outb(SlavePIC, 0x11);
	for (u32 i = 0; i < 4; i++) {
		outb(MasterPIC + 1, master[i]);
		outb(SlavePIC + 1, slave[i]);
	}
}

// ---- Time

// The clock is the local APIC's timer, which QEMU runs at 1 GHz on every host. It stops while the guest is paused.
#define APIC(offset) (*(volatile u32 *)(0xFEE00000 + (offset)))
enum { TimerVector = 0x320, TimerInitial = 0x380, TimerCurrent = 0x390, TimerDivider = 0x3E0, TickNanoseconds = 128 };

// now is the time of the latest wake-up, in ticks.
static u64 now;

static void start_clock(void) {
	APIC(TimerVector) = 1 << 17 | 1 << 16; // periodic, and without interrupts
	APIC(TimerDivider) = 0xA;              // 128
	APIC(TimerInitial) = ~0u;
}

static void read_clock(void) { now += (u32)(~APIC(TimerCurrent) - (u32)now); }

enum { PITCounter = 0x40, PITMode = 0x43, PITNanoseconds = 838, LongestAlarm = 50000000 / TickNanoseconds };

// set_alarm makes the 8254 interrupt once, after that many ticks or 50 ms, whichever is less.
static void set_alarm(u64 ticks) {
	u32 count = (ticks < LongestAlarm ? (u32)ticks : LongestAlarm) * TickNanoseconds / PITNanoseconds + 1;
	outb(PITMode, 0x30);
	outb(PITCounter, count);
	outb(PITCounter, count >> 8);
}

// ---- Legacy virtio (Virtio 1.2, sections 2.7 and 4.1.4.10)

// The offsets of a device's ports.
enum { Features = 4, QueuePage = 8, QueueSize = 12, QueueSelect = 14, Notify = 16, Status = 18, Interrupt = 19, Config = 20 };
enum { HasNext = 1, DeviceWrites = 2 }; // the flags of a descriptor
enum { Suppress = 1 };                  // the flag of a ring whose reader wants no notifications

struct descriptor {
	u64 address;
	u32 length;
	u16 flags, next;
};

struct queue {
	u16 port, index, size;
	u16 taken, announced; // positions in the used and the available ring
	struct descriptor *descriptors;
	volatile struct {
		u16 flags, index, ring[];
	} *available;
	volatile struct {
		u16 flags, index;
		struct {
			u32 head, length;
		} ring[];
	} *used;
};

static void open_queue(struct queue *q, u16 port, u16 index) {
	static u32 memory = QueueMemory;
	outw(port + QueueSelect, index);
	q->port = port;
	q->index = index;
	q->size = inw(port + QueueSize);
	q->descriptors = (void *)memory;
	q->available = (void *)(q->descriptors + q->size);
	q->used = (void *)(((u32)&q->available->ring[q->size + 1] + PageSize - 1) & -PageSize);
	outl(port + QueuePage, memory / PageSize);
	memory += 64 << 10;
}

static void describe(struct queue *q, u32 i, volatile void *data, u32 length, u16 flags, u16 next) {
	q->descriptors[i] = (struct descriptor){(u32)data, length, flags, next};
}

// offer passes a chain of descriptors to the device, which may not notice it before kick.
static void offer(struct queue *q, u16 head) {
	q->available->ring[q->available->index % q->size] = head;
	fence();
	q->available->index++;
}

static void kick(struct queue *q) {
	if (q->announced == q->available->index)
		return;
	q->announced = q->available->index;
	fence();
	if (!(q->used->flags & Suppress))
		outw(q->port + Notify, q->index);
}

// take returns the first descriptor of a chain that the device has finished, or -1.
static int take(struct queue *q) {
	return q->taken == q->used->index ? -1 : (int)q->used->ring[q->taken++ % q->size].head;
}

// ---- Loads

enum { Read = 0, Write = 1, Flush = 4, Discard = 11, WriteZeroes = 13 }; // the types of virtio-blk's requests
enum { MaxDisks = 16, MaxDepth = 64, LatencyClasses = 256 };

// A load numbers its requests from 0. Each covers one block, and block i starts at the sector first + i * stride.
static struct load {
	u64 first;
	u32 id, disk, type, size, stride, blocks, depth;
	u32 flush;    // whether a flush follows each request
	u32 random;   // whether the blocks are shuffled
	u32 interval; // the least time between requests, in ticks
	u32 limit;    // no request with this or a higher number is started
} load;

// A slot holds one request in flight. Slot i owns the descriptors from 3 * i to 3 * i + 2.
static struct slot {
	struct {
		u32 type, unused;
		u64 sector;
	} header;
	struct {
		u64 sector;
		u32 sectors, flags;
	} range; // of a discard, or a write of zeroes
	u32 number, began;
	u8 busy;
	volatile u8 status;
} slots[MaxDepth];

static struct queue disks[MaxDisks];
static u32 disk_count;

// The progress of the load.
static u32 issued, completed, errors;
static u32 first_failed; // the lowest number of a request that has failed
static u32 latencies[LatencyClasses];
static u64 began, ended, due;

// fill_buffers creates the data of all writes, which is the same at every boot and does not compress.
static void fill_buffers(void) {
	u32 x = 1;
	for (u32 i = 0; i < BuffersSize / 4; i++) {
		x ^= x << 13;
		x ^= x >> 17;
		x ^= x << 5;
		((u32 *)WriteBuffers)[i] = x;
	}
}

// block_of returns the block of a request. Each pass visits every block once, always in the same order.
static u32 block_of(u32 number) {
	u32 block = number % load.blocks;
	if (!load.random)
		return block;
	// Each step is a permutation of the numbers with that many bits. It is repeated until the result is a block.
	u32 bits = 32 - __builtin_clz(load.blocks), mask = ~0u >> (32 - bits);
	do {
		for (u32 round = 0; round < 3; round++) {
			block = (block * 0x9E3779B1 + load.id) & mask;
			block ^= block >> (bits / 2 + 1);
		}
	} while (block >= load.blocks);
	return block;
}

static u32 buffer_size(void) { return (load.size + PageSize - 1) & -PageSize; }
static u32 buffer_count(void) { return BuffersSize / buffer_size(); }

// stamp makes each sector of a write say which load and request have written it.
static void stamp(u8 *data, u32 number) {
	for (u32 *sector = (u32 *)data; sector < (u32 *)(data + load.size); sector += SectorSize / 4) {
		sector[0] = load.id;
		sector[1] = number;
	}
}

// oldest_in_flight returns the lowest number of a request that has not completed.
static u32 oldest_in_flight(void) {
	u32 oldest = issued;
	for (u32 i = 0; i < load.depth; i++)
		if (slots[i].busy && slots[i].number < oldest)
			oldest = slots[i].number;
	return oldest;
}

static void submit(u32 i, u32 type, u64 sector, void *data, u32 length) {
	struct queue *q = &disks[load.disk];
	struct slot *s = &slots[i];
	s->header.type = type;
	s->header.sector = sector;
	describe(q, 3 * i, &s->header, sizeof s->header, HasNext, 3 * i + (length ? 1 : 2));
	describe(q, 3 * i + 1, data, length, HasNext | (type == Read ? DeviceWrites : 0), 3 * i + 2);
	describe(q, 3 * i + 2, &s->status, 1, DeviceWrites, 0);
	offer(q, 3 * i);
}

// issue starts the next request in a free slot.
static void issue(u32 i) {
	struct slot *s = &slots[i];
	s->busy = 1;
	s->number = issued++;
	s->began = now;
	u64 sector = load.first + (u64)block_of(s->number) * load.stride;

	if (load.type == Write) {
		u8 *data = (u8 *)WriteBuffers + s->number % buffer_count() * buffer_size();
		stamp(data, s->number);
		submit(i, Write, sector, data, load.size);
	} else if (load.type == Read) {
		submit(i, Read, sector, (u8 *)ReadBuffers + i * buffer_size(), load.size);
	} else {
		s->range.sector = sector;
		s->range.sectors = load.size / SectorSize;
		submit(i, load.type, 0, &s->range, sizeof s->range);
	}
}

// issue_all starts as many requests as the depth, the limit and the rate allow.
static void issue_all(void) {
	// A request waits for the earlier one with the same block or buffer, so that the disk's contents are predictable.
	u32 window = load.type == Write && buffer_count() < load.blocks ? buffer_count() : load.blocks;
	u32 oldest = oldest_in_flight();

	// After a delay, the load catches up by at most a tenth of a second.
	const u32 catch_up = 100000000 / TickNanoseconds;
	if (due + catch_up < now)
		due = now - catch_up;

	for (u32 i = 0; i < load.depth && issued < load.limit && issued - oldest < window; i++) {
		if (slots[i].busy)
			continue;
		if (due > now) {
			set_alarm(due - now);
			break;
		}
		due += load.interval;
		issue(i);
	}
	kick(&disks[load.disk]);
}

// complete handles the device's response to the request in a slot.
static void complete(u32 i) {
	struct slot *s = &slots[i];
	if (s->status != 0) {
		errors++;
		if (s->number < first_failed)
			first_failed = s->number;
	} else if (load.flush && s->header.type != Flush) {
		submit(i, Flush, 0, 0, 0);
		return;
	}
	s->busy = 0;
	completed++;
	ended = now;

	// There are eight classes for each power of two.
	u32 took = (u32)now - s->began;
	if (took < 8)
		took = 8;
	u32 power = 31 - __builtin_clz(took);
	latencies[8 * power + (took >> (power - 3) & 7)]++;
}

static int is_running(void) { return completed < issued || issued < load.limit; }

static void start_load(const struct load *l) {
	copy(&load, l, sizeof load);
	issued = completed = errors = 0;
	first_failed = ~0u;
	began = ended = due = now;
	for (u32 i = 0; i < LatencyClasses; i++)
		latencies[i] = 0;
}

// ---- The network

enum { Frames = 64, CommandPort = 7080, ProtocolUDP = 17, TypeIP = 0x0800, TypeARP = 0x0806, ARPRequest = 1, ARPReply = 2 };
#define BIG_ENDIAN(x) __builtin_bswap16(x)

struct __attribute__((packed)) ethernet {
	u8 virtio_header[10], to[6], from[6];
	u16 type;
};

struct __attribute__((packed)) arp {
	struct ethernet ethernet;
	u8 formats[6];
	u16 operation;
	u8 sender_mac[6];
	u32 sender_ip;
	u8 target_mac[6];
	u32 target_ip;
};

struct __attribute__((packed)) udp {
	struct ethernet ethernet;
	u8 version, service;
	u16 ip_length, id, fragment;
	u8 ttl, protocol;
	u16 ip_checksum;
	u32 from, to;
	u16 from_port, to_port, length, checksum;
};

static struct queue received, sent;
static u8 frames_in[Frames][2048], frames_out[Frames][2048], mac[6];
static u32 address;

// begin_reply returns the next outgoing frame, with the given headers and their Ethernet addresses reversed.
static void *begin_reply(const struct ethernet *request, u32 length) {
	struct ethernet *reply = (void *)frames_out[sent.available->index % Frames];
	copy(reply, request, length);
	for (u32 i = 0; i < sizeof reply->virtio_header; i++)
		reply->virtio_header[i] = 0;
	copy(reply->to, request->from, 6);
	copy(reply->from, mac, 6);
	return reply;
}

// send_reply drops the frame if the device is so far behind that the next one would overwrite an unsent frame.
static void send_reply(u32 length) {
	if ((u16)(sent.available->index - sent.used->index) >= Frames - 1)
		return;
	u32 i = sent.available->index % Frames;
	describe(&sent, i, frames_out[i], length, 0, 0);
	offer(&sent, i);
	kick(&sent);
}

static void reply_arp(const struct arp *request) {
	struct arp *reply = begin_reply(&request->ethernet, sizeof *request);
	reply->operation = BIG_ENDIAN(ARPReply);
	copy(reply->sender_mac, mac, 6);
	copy(reply->target_mac, request->sender_mac, 6);
	reply->sender_ip = address;
	reply->target_ip = request->sender_ip;
	send_reply(sizeof *reply);
}

static void reply_udp(const struct udp *request, const void *payload, u32 length) {
	struct udp *reply = begin_reply(&request->ethernet, sizeof *request);
	reply->from = request->to;
	reply->to = request->from;
	reply->from_port = request->to_port;
	reply->to_port = request->from_port;
	reply->length = BIG_ENDIAN(8 + length);
	reply->ip_length = BIG_ENDIAN(20 + 8 + length);
	reply->ip_checksum = reply->checksum = 0;

	u32 sum = 0;
	for (u32 i = 0; i < 10; i++)
		sum += ((u16 *)(&reply->ethernet + 1))[i];
	sum = (sum & 0xFFFF) + (sum >> 16);
	reply->ip_checksum = ~(sum + (sum >> 16));

	copy(reply + 1, payload, length);
	send_reply(sizeof *reply + length);
}

// ---- Commands

// Every command can be repeated safely, and is answered with a report.
enum {
	Ping,      // only asks for the report
	Start,     // starts a load, unless another one is running; reports when the load has reached its limit
	SetLimit,  // changes the limit of the current load; reports like Start
	Latencies, // appends the numbers of requests in each class of latency to the report
};

struct command {
	u32 verb, sequence;
	struct load load;
};

struct report {
	u32 sequence; // of the command
	u32 id;       // of the latest load; 0 after a boot
	u32 running, completed, errors;
	u32 confirmed; // all requests with lower numbers have succeeded
	u64 elapsed;   // from the start of the load to its latest completion, in ticks
	u32 latencies[LatencyClasses];
};

// waiting is the command whose report is due at the end of the load.
static struct {
	struct udp headers;
	u32 sequence, valid;
} waiting;

static void report(const struct udp *request, u32 sequence, int with_latencies) {
	struct report r;
	u32 oldest = oldest_in_flight();
	r.sequence = sequence;
	r.id = load.id;
	r.running = is_running();
	r.completed = completed;
	r.errors = errors;
	r.confirmed = oldest < first_failed ? oldest : first_failed;
	r.elapsed = ended - began;
	if (with_latencies)
		copy(r.latencies, latencies, sizeof latencies);
	reply_udp(request, &r, sizeof r - (with_latencies ? 0 : sizeof latencies));
}

static void obey(const struct udp *request) {
	const struct command *c = (const void *)(request + 1);
	if (c->verb == Start && c->load.id != load.id && c->load.disk < disk_count && !is_running())
		start_load(&c->load);
	else if (c->verb == SetLimit && c->load.id == load.id)
		load.limit = c->load.limit;

	if ((c->verb == Start || c->verb == SetLimit) && c->load.id == load.id) {
		copy(&waiting.headers, request, sizeof *request);
		waiting.sequence = c->sequence;
		waiting.valid = 1;
	} else {
		report(request, c->sequence, c->verb == Latencies);
	}
}

static void handle_frame(const void *frame) {
	const struct arp *arp = frame;
	const struct udp *udp = frame;
	if (arp->ethernet.type == BIG_ENDIAN(TypeARP)) {
		if (arp->operation == BIG_ENDIAN(ARPRequest) && arp->target_ip == address)
			reply_arp(arp);
	} else if (udp->ethernet.type == BIG_ENDIAN(TypeIP) && udp->version == 0x45 && udp->protocol == ProtocolUDP) {
		if (udp->to == address && udp->to_port == BIG_ENDIAN(CommandPort) &&
		    udp->length == BIG_ENDIAN(8 + sizeof(struct command)))
			obey(udp);
	}
}

// ---- Start-up and the main loop

enum { PCIAddress = 0xCF8, PCIData = 0xCFC, PCICommand = 4, PCIFirstBAR = 0x10, PCIInterruptLine = 0x3C };
enum { VirtioNet = 0x10001AF4, VirtioBlock = 0x10011AF4, FoundDriver = 3, DriverReady = 7 };

// read_pci returns a register of a device on the first bus, and selects it for a write to PCIData.
static u32 read_pci(u32 device, u32 reg) {
	outl(PCIAddress, 1u << 31 | device << 11 | reg);
	return inl(PCIData);
}

static void open_disk(u16 port) {
	outl(port + Features, 1 << 9 | 1 << 13 | 1 << 14); // flushes, discards and writes of zeroes
	open_queue(&disks[disk_count++], port, 0);
}

static void open_network(u16 port) {
	outl(port + Features, 1 << 5 | 1 << 27); // a MAC address, and headers in the same descriptor as their frame
	open_queue(&received, port, 0);
	open_queue(&sent, port, 1);
	sent.available->flags = Suppress;
	for (u32 i = 0; i < 6; i++)
		mac[i] = inb(port + Config + i);
	address = 10 | 78 << 8 | (u32)mac[5] << 24;
	for (u32 i = 0; i < Frames; i++) {
		describe(&received, i, frames_in[i], sizeof frames_in[i], DeviceWrites, 0);
		offer(&received, i);
	}
}

// open_devices initializes all virtio devices, and returns a bit mask of their interrupt lines.
static u32 open_devices(void) {
	u32 lines = 0;
	for (u32 device = 0; device < 32; device++) {
		u32 id = read_pci(device, 0);
		if (id != VirtioNet && (id != VirtioBlock || disk_count == MaxDisks))
			continue;
		u16 port = read_pci(device, PCIFirstBAR) & ~3;
		lines |= 1 << (read_pci(device, PCIInterruptLine) & 15);
		outl(PCIData, (read_pci(device, PCICommand) | 5) & 0xFBFF); // enables its ports, DMA and interrupts

		outb(port + Status, 0);
		outb(port + Status, FoundDriver);
		if (id == VirtioNet)
			open_network(port);
		else
			open_disk(port);
		outb(port + Status, DriverReady);
	}
	return lines;
}

// acknowledge lowers the interrupt of one device. Each access to a port is slow, so it tries the likeliest device
// first. Any other device that has raised its line interrupts again.
static void acknowledge(void) {
	if (!(disk_count && inb(disks[load.disk].port + Interrupt)) && !inb(received.port + Interrupt))
		for (u32 i = 0; i < disk_count; i++)
			if (i != load.disk && inb(disks[i].port + Interrupt))
				break;
	outb(SlavePIC, EndOfInterrupt);
}

__attribute__((used)) static void run(void) {
	fill_buffers();
	start_clock();
	enable_interrupts(open_devices() | 1 << TimerLine);
	set_alarm(0); // This also ends the firmware's periodic interrupts.
	kick(&received);

	for (;;) {
		__asm__ volatile("sti; hlt; cli" ::: "memory");
		acknowledge();
		read_clock();

		for (int head; load.id && (head = take(&disks[load.disk])) >= 0;)
			complete(head / 3);
		for (int i; (i = take(&received)) >= 0;) {
			handle_frame(frames_in[i]);
			offer(&received, i);
		}
		kick(&received);

		if (is_running()) {
			issue_all();
		} else if (waiting.valid) {
			waiting.valid = 0;
			report(&waiting.headers, waiting.sequence, 0);
		}
	}
}
