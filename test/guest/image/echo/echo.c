// A guest that boots at once, needs next to no processor time and answers ARP and ping: for tests with dozens of
// guests on one machine. It runs on the bare PC that QEMU's -kernel starts (Multiboot 0.6.96), with an e1000
// (Intel 8254x manual, chapters 3 and 13). Its address is 10.78.0.N, where N is the last octet of its MAC address.
// A ping with 1001 bytes of data makes it flood its network with broadcasts for 20 s, at 50 Mbit/s.

typedef unsigned char u8;
typedef unsigned short u16;
typedef unsigned int u32;
typedef unsigned long long u64;

enum { Magic = 0x1BADB002 };

__attribute__((section(".multiboot"), used)) static const u32 header[] = {Magic, 0, -Magic};

static u8 stack[4096] __attribute__((aligned(16), used));

static const u64 segments[] __attribute__((used)) = {0, 0x00CF9A000000FFFF, 0x00CF92000000FFFF}; // code 8, data 16
static const struct __attribute__((packed)) { u16 size; const void *at; } table __attribute__((used)) = {sizeof segments - 1, segments};

__asm__(".globl _start\n_start: movl $stack+4096, %esp\n lgdt table\n ljmp $8, $1f\n"
        "1: movw $16, %ax\n movw %ax, %ds\n movw %ax, %es\n movw %ax, %ss\n call run\n"
        // The timer's interrupt does nothing but end a hlt.
        "tick: pushl %eax\n movb $0x20, %al\n outb %al, $0x20\n popl %eax\n iret\n");

extern void tick(void);

static void outb(u16 port, u8 v) { __asm__ volatile("outb %0, %1" ::"a"(v), "Nd"(port)); }
static void outl(u16 port, u32 v) { __asm__ volatile("outl %0, %1" ::"a"(v), "Nd"(port)); }
static u32 inl(u16 port) {
	u32 v;
	__asm__ volatile("inl %1, %0" : "=a"(v) : "Nd"(port));
	return v;
}

static u32 pci(u32 device, u32 reg) {
	outl(0xCF8, 0x80000000 | device << 11 | reg);
	return inl(0xCFC);
}

// The e1000's registers, and the descriptors of its rings.
enum { Ctrl = 0, Rctl = 0x100, Tctl = 0x400, Rdbal = 0x2800, Rdlen = 0x2808, Rdh = 0x2810, Rdt = 0x2818,
       Tdbal = 0x3800, Tdlen = 0x3808, Tdh = 0x3810, Tdt = 0x3818, Ral = 0x5400, Rah = 0x5404 };

struct descriptor {
	u64 address;
	u16 length;
	u8 unused, command;
	u8 status, errors;
	u16 special;
};

enum { Ring = 32, Room = 2048 };

static volatile struct descriptor received[Ring] __attribute__((aligned(128))), sent[Ring] __attribute__((aligned(128)));
static u8 packets[Ring][Room] __attribute__((aligned(16)));
static volatile u32 *card;
static u8 mac[6], ip[4] = {10, 78, 0, 0};

static void copy(u8 *to, const u8 *from, u32 n) {
	while (n--) *to++ = *from++;
}

static int same(const u8 *a, const u8 *b, u32 n) {
	while (n--)
		if (*a++ != *b++) return 0;
	return 1;
}

// answer turns a packet into its answer, and says whether there is one.
static int answer(u8 *p, u32 n) {
	if (n >= 42 && p[12] == 8 && p[13] == 6 && p[21] == 1 && same(p + 38, ip, 4)) { // ARP: who has my address
		p[21] = 2;
		copy(p + 32, p + 22, 10);
		copy(p + 22, mac, 6);
		copy(p + 28, ip, 4);
	} else if (n >= 42 && p[12] == 8 && p[13] == 0 && p[14] == 0x45 && p[23] == 1 && p[34] == 8 && same(p + 30, ip, 4)) { // echo request
		u32 sum = (p[36] << 8 | p[37]) + 0x800; // the checksum, as the type goes from 8 to 0
		sum = (sum & 0xFFFF) + (sum >> 16);
		p[34] = 0, p[36] = sum >> 8, p[37] = sum;
		copy(p + 30, p + 26, 4);
		copy(p + 26, ip, 4);
	} else {
		return 0;
	}
	copy(p, p + 6, 6);
	copy(p + 6, mac, 6);
	return 1;
}

static void start_card(void) {
	u32 device = 0;
	while (pci(device, 0) != 0x100E8086) device++; // vendor and device
	card = (u32 *)(pci(device, 0x10) & ~15);
	u32 command = pci(device, 4);
	outl(0xCFC, command | 6); // memory, bus master
	u32 low = card[Ral / 4], high = card[Rah / 4];
	copy(mac, (u8 *)&low, 4);
	copy(mac + 4, (u8 *)&high, 2);
	ip[3] = mac[5];
	for (u32 i = 0; i < Ring; i++) received[i].address = (u32)packets[i];
	card[Ctrl / 4] |= 1 << 6; // set link up
	card[Rdbal / 4] = (u32)received, card[Rdlen / 4] = sizeof received, card[Rdh / 4] = 0, card[Rdt / 4] = Ring - 1;
	card[Tdbal / 4] = (u32)sent, card[Tdlen / 4] = sizeof sent, card[Tdh / 4] = 0, card[Tdt / 4] = 0;
	card[Rctl / 4] = 1 << 1 | 1 << 15 | 1 << 26; // enable, broadcasts, no CRC
	card[Tctl / 4] = 1 << 1 | 1 << 3;            // enable, pad
}

static struct { u32 low, high; } gates[0x21] __attribute__((aligned(8)));

// start_timer has the PC's timer, which the BIOS lets tick 18 times a second, interrupt a hlt.
static void start_timer(void) {
	u32 at = (u32)tick;
	gates[0x20].low = 8 << 16 | (at & 0xFFFF), gates[0x20].high = (at & 0xFFFF0000) | 0x8E00;
	struct __attribute__((packed)) { u16 size; u32 at; } interrupts = {sizeof gates - 1, (u32)gates};
	__asm__ volatile("lidt %0" ::"m"(interrupts));
	static const u8 setup[][2] = {{0x20, 0x11}, {0x21, 0x20}, {0x21, 4}, {0x21, 1}, {0x21, 0xFE}, {0xA1, 0xFF}};
	for (u32 i = 0; i < sizeof setup / 2; i++) outb(setup[i][0], setup[i][1]);
#if HZ
	enum { Divisor = 1193182 / HZ };
	outb(0x43, 0x34); // channel 0, both bytes, rate generator
	outb(0x40, Divisor & 0xFF);
	outb(0x40, Divisor >> 8);
#endif
}

// transmit sends a packet. QEMU has sent it when the write to the register returns.
static void transmit(const u8 *p, u32 n) {
	static u8 room[Ring][Room];
	static u32 out;
	copy(room[out], p, n);
	sent[out].address = (u32)room[out], sent[out].length = n;
	sent[out].command = 1 << 0 | 1 << 1; // end of packet, insert CRC
	sent[out].status = 0;
	out = (out + 1) % Ring;
	card[Tdt / 4] = out;
}

enum { FloodRequest = 14 + 20 + 8 + 1001, FloodTicks = 364, FloodPerTick = 250 };

static void flood(void) {
	static u8 frame[1400] = {0xFF, 0xFF, 0xFF, 0xFF, 0xFF, 0xFF, [12] = 0x88, 0xB6}; // an experimental type
	copy(frame + 6, mac, 6);
	for (u32 i = 0; i < FloodPerTick; i++) transmit(frame, sizeof frame);
}

__attribute__((used, noreturn)) static void run(void) {
	start_timer();
	start_card();
	for (u32 in = 0, flooding = 0;;) {
		__asm__ volatile("sti\n hlt\n cli" ::: "memory"); // the card writes, too
		if (flooding) flooding--, flood();
		for (; received[in].status & 1; in = (in + 1) % Ring) {
			if (answer(packets[in], received[in].length)) {
				transmit(packets[in], received[in].length);
				if (received[in].length == FloodRequest) flooding = FloodTicks;
			}
			received[in].status = 0;
			card[Rdt / 4] = in;
		}
	}
}
