// A seccomp filter turns the file operations of Go code into SIGSYS, and the handler executes them or makes them fail.
// The signal never interrupts C code, so the handler may call the C library, whose own system calls pass the filter.
// SECCOMP_RET_USER_NOTIF would need no C, but its two context switches take milliseconds on a busy machine.

#define _GNU_SOURCE
#include "trap.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <pthread.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/vfs.h>
#include <ucontext.h>
#include <unistd.h>

// PAGE is the unit of data loss. The others are from linux/mount.h, which conflicts with some C libraries.
enum { PAGE = 4096, PICK_EMPTY_PATH = 8, CONFIG_SET_STRING = 1, CONFIG_RECONFIGURE = 7 };

static struct mount {
	int root;
	const char *path;
	dev_t device;
} mounts[MOUNTS];

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER; // guards what follows, and is held during each trapped call
static struct fault fault;
static struct flushed *flushes;
static struct timespec clock_time;

static pthread_cond_t thawed = PTHREAD_COND_INITIALIZER;
static const struct mount *frozen;
static struct timespec frozen_until;
static int blocked; // the calls that are waiting for the thaw

static void require(bool ok, const char *what)
{
	if (!ok) {
		perror(what);
		abort();
	}
}

struct flushed *faultfs_flushed(uint64_t device, uint64_t inode)
{
	struct flushed *f = flushes;
	while (f && (f->device != device || f->inode != inode))
		f = f->next;
	return f;
}

void faultfs_forget(void)
{
	pthread_mutex_lock(&lock);
	for (struct flushed *f; (f = flushes);) {
		flushes = f->next;
		free(f->data);
		free(f);
	}
	pthread_mutex_unlock(&lock);
}

void faultfs_inject(struct fault next)
{
	pthread_mutex_lock(&lock);
	fault = next;
	pthread_mutex_unlock(&lock);
}

void faultfs_set_clock(struct timespec now)
{
	pthread_mutex_lock(&lock);
	clock_time = now;
	pthread_mutex_unlock(&lock);
}

struct fault faultfs_fault(void)
{
	pthread_mutex_lock(&lock);
	struct fault now = fault;
	pthread_mutex_unlock(&lock);
	return now;
}

void faultfs_freeze(int index, int seconds)
{
	pthread_mutex_lock(&lock);
	frozen = &mounts[index];
	clock_gettime(CLOCK_REALTIME, &frozen_until);
	frozen_until.tv_sec += seconds;
	pthread_mutex_unlock(&lock);
}

int faultfs_blocked(void)
{
	pthread_mutex_lock(&lock);
	int now = blocked;
	pthread_mutex_unlock(&lock);
	return now;
}

bool faultfs_thaw(void)
{
	pthread_mutex_lock(&lock);
	bool in_time = frozen != NULL;
	frozen = NULL;
	pthread_cond_broadcast(&thawed);
	pthread_mutex_unlock(&lock);
	return in_time;
}

int faultfs_resize(int mount, int64_t size)
{
	struct statfs fs;
	if (fstatfs(mount, &fs) < 0)
		return -1;
	int64_t used = (fs.f_blocks - fs.f_bfree) * fs.f_bsize, least = used > 0 ? used : 1; // 0 would mean unlimited
	char text[32];
	snprintf(text, sizeof text, "%lld", (long long)(size > least ? size : least));
	int context = syscall(SYS_fspick, mount, "", PICK_EMPTY_PATH);
	if (context < 0)
		return -1;
	int result = syscall(SYS_fsconfig, context, CONFIG_SET_STRING, "size", text, 0);
	if (result == 0)
		result = syscall(SYS_fsconfig, context, CONFIG_RECONFIGURE, NULL, NULL, 0);
	close(context);
	return result;
}

// reopen returns a descriptor with another access mode and its own offset.
static int reopen(int fd, int mode)
{
	char path[32];
	snprintf(path, sizeof path, "/proc/self/fd/%d", fd);
	int other = open(path, mode);
	require(other >= 0, "faultfs: reopen a file");
	return other;
}

static struct flushed *entry_for(const struct stat *st)
{
	struct flushed *f = faultfs_flushed(st->st_dev, st->st_ino);
	if (!f) {
		require((f = calloc(1, sizeof *f)), "faultfs: allocate");
		f->device = st->st_dev;
		f->inode = st->st_ino;
		f->next = flushes;
		flushes = f;
	}
	return f;
}

// record_link makes the target of a new symbolic link durable, because it is a part of the inode.
static void record_link(const char *target, const char *path)
{
	struct stat st;
	require(lstat(path, &st) == 0, "faultfs: examine a link");
	struct flushed *f = entry_for(&st);
	require((f->data = strdup(target)), "faultfs: allocate");
	f->length = strlen(target);
}

static void record_flush(int fd, const struct stat *st)
{
	struct flushed *f = entry_for(st);
	size_t most = S_ISDIR(st->st_mode) ? PAGE + 16 * st->st_size : st->st_size; // tmpfs counts 20 bytes for each entry
	require((f->data = realloc(f->data, most + 1)), "faultfs: allocate");
	int readable = reopen(fd, O_RDONLY);
	ssize_t n = syscall(S_ISDIR(st->st_mode) ? SYS_getdents64 : SYS_read, readable, f->data, most);
	require(n >= 0 || errno == ENOENT, "faultfs: read a flushed file"); // The directory may have been removed.
	close(readable);
	f->length = n > 0 ? n : 0;
	f->modified = st->st_mtim;
}

// drop_dirty_pages acts like a kernel that has failed to write a file, and has evicted it from the page cache since. A
// file of one page stays cached, so that both outcomes occur.
static void drop_dirty_pages(int fd, const struct stat *st)
{
	if (!S_ISREG(st->st_mode) || st->st_size <= PAGE)
		return;
	struct flushed *f = faultfs_flushed(st->st_dev, st->st_ino);
	int file = reopen(fd, O_RDWR);
	char now[PAGE], old[PAGE];
	ssize_t n;
	for (size_t at = 0; (n = pread(file, now, PAGE, at)) > 0; at += n) {
		memset(old, 0, PAGE);
		if (f && at < f->length)
			memcpy(old, f->data + at, f->length - at < PAGE ? f->length - at : PAGE);
		if (memcmp(old, now, n) != 0)
			require(pwrite(file, old, n, at) == n || errno == ENOSPC, "faultfs: drop a page");
	}
	close(file);
}

// kind_of returns 0 for a call that neither changes anything nor reports an error.
static int kind_of(int call, const long *arg)
{
	switch (call) {
	case SYS_pread64:
		return READS;
	case SYS_openat:
		return arg[2] & (O_CREAT | O_TRUNC) ? WRITES : READS;
	case SYS_fsync:
	case SYS_fdatasync:
		return FLUSHES;
	case SYS_sync_file_range:
		return arg[3] & SYNC_FILE_RANGE_WAIT_BEFORE ? WRITE_BACKS : 0;
	}
	return WRITES;
}

// PINNED begins the paths with which package safepath changes the entries of a directory.
#define PINNED "/proc/self/fd/"

// mount_of returns the file system that a call is about, if it is one of ours. It fills in st if the call has a descriptor.
static const struct mount *mount_of(int call, const long *arg, struct stat *st)
{
	const char *path = NULL;
	switch (call) {
	case SYS_openat:
	case SYS_mkdirat:
	case SYS_unlinkat:
	case SYS_renameat:
	case SYS_renameat2:
		path = (const char *)arg[1];
		break;
	case SYS_symlinkat:
		path = (const char *)arg[2];
		break;
	case SYS_truncate: // Its path may lead through /proc.
		if (stat((const char *)arg[0], st) < 0)
			return NULL;
		break;
	default:
		if (fstat(arg[0], st) < 0)
			return NULL;
	}
	if (path && call != SYS_openat && strncmp(path, PINNED, strlen(PINNED)) == 0) {
		if (fstat(atoi(path + strlen(PINNED)), st) < 0)
			return NULL;
		path = NULL;
	}
	for (const struct mount *m = mounts; m < mounts + MOUNTS; m++)
		if (path ? strncmp(path, m->path, strlen(m->path)) == 0 : st->st_dev == m->device)
			return m;
	return NULL;
}

// await_thaw releases the lock while it waits, so that calls on other file systems continue.
static void await_thaw(void)
{
	for (blocked++; frozen;)
		if (pthread_cond_timedwait(&thawed, &lock, &frozen_until) == ETIMEDOUT)
			frozen = NULL;
	blocked--;
}

static long execute(int call, const long *arg)
{
	struct timespec now[] = {clock_time, clock_time};
	if (call == SYS_utimensat) { // It is trapped only for the clock.
		long times = arg[2] == 0 && clock_time.tv_sec != 0 ? (long)now : arg[2];
		return syscall(call, arg[0], arg[1], times, arg[3]) < 0 ? -errno : 0;
	}

	struct stat st;
	int kind = kind_of(call, arg);
	if (frozen && kind & (WRITES | FLUSHES) && mount_of(call, arg, &st) == frozen)
		await_thaw();
	bool counts = kind & fault.calls && (!fault.fired || fault.lasting);
	const struct mount *ours = counts || kind == FLUSHES || call == SYS_symlinkat ? mount_of(call, arg, &st) : NULL;
	if (counts && ours && --fault.after < 0) {
		fault.fired = true;
		for (int attempt = 0; fault.fill && faultfs_resize(ours->root, 0) < 0; attempt++) // Calls of write are not locked out.
			require(attempt < 100, "faultfs: fill the file system");
		if (fault.error && kind & (FLUSHES | WRITE_BACKS))
			drop_dirty_pages(arg[0], &st);
		if (fault.error)
			return -fault.error;
	}
	if (fault.fired && fault.kill && kind & (WRITES | FLUSHES))
		return -EIO;
	if (ours && kind == FLUSHES)
		record_flush(arg[0], &st);
	long result = syscall(call, arg[0], arg[1], arg[2], arg[3], arg[4]);
	if (call == SYS_symlinkat && ours && result == 0)
		record_link((const char *)arg[0], (const char *)arg[2]);
	if (result < 0)
		result = -errno;
	// A call that finds no space can still set the time.
	bool modifies = call == SYS_pwrite64 || call == SYS_fallocate || call == SYS_ftruncate || call == SYS_truncate;
	if (modifies && (result >= 0 || result == -ENOSPC) && clock_time.tv_sec != 0) {
		if (call == SYS_truncate)
			utimensat(AT_FDCWD, (const char *)arg[0], now, 0);
		else
			futimens(arg[0], now);
	}
	return result;
}

static void handle(int signal, siginfo_t *info, void *context)
{
	mcontext_t *cpu = &((ucontext_t *)context)->uc_mcontext;
#if defined(__x86_64__)
	greg_t *r = cpu->gregs, *result = &r[REG_RAX];
	long arg[] = {r[REG_RDI], r[REG_RSI], r[REG_RDX], r[REG_R10], r[REG_R8]};
#elif defined(__aarch64__)
	unsigned long long *r = cpu->regs, *result = &r[0];
	long arg[] = {r[0], r[1], r[2], r[3], r[4]};
#else
#error "faultfs supports only amd64 and arm64"
#endif
	pthread_mutex_lock(&lock);
	*result = execute(info->si_syscall, arg);
	pthread_mutex_unlock(&lock);
}

#define LOAD(offset) BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offset)
#define RETURN(action) BPF_STMT(BPF_RET | BPF_K, action)

int faultfs_add(int index, int mount, const char *dir)
{
	struct stat st;
	if (fstat(mount, &st) < 0)
		return -1;
	mounts[index] = (struct mount){mount, dir, st.st_dev};
	return 0;
}

int faultfs_start(void)
{
	struct sigaction action = {.sa_sigaction = handle, .sa_flags = SA_SIGINFO | SA_ONSTACK};
	sigfillset(&action.sa_mask);
	if (sigaction(SIGSYS, &action, NULL) < 0)
		return -1;

	// read and write are missing, because the Go runtime uses them while signals are blocked.
	static const int trapped[] = {
		SYS_openat, SYS_pread64, SYS_pwrite64, SYS_fallocate, SYS_ftruncate, SYS_fsync, SYS_fdatasync,
		SYS_sync_file_range, SYS_mkdirat, SYS_unlinkat, SYS_renameat, SYS_renameat2, SYS_symlinkat, SYS_utimensat,
		SYS_fsetxattr, SYS_fremovexattr, SYS_truncate,
	};
	enum { COUNT = sizeof trapped / sizeof *trapped, FIRST = 8 };
	struct sock_filter filter[FIRST + COUNT + 5] = {
		// Setting O_DIRECT succeeds without an effect, because a tmpfs rejects it before Linux 6.6.
		LOAD(offsetof(struct seccomp_data, nr)),
		BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_fcntl, 0, 5),
		LOAD(offsetof(struct seccomp_data, args[1])),
		BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, F_SETFL, 0, 3),
		LOAD(offsetof(struct seccomp_data, args[2])),
		BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, O_DIRECT, 0, 1),
		RETURN(SECCOMP_RET_ERRNO),

		LOAD(offsetof(struct seccomp_data, nr)),
		[FIRST + COUNT] = RETURN(SECCOMP_RET_ALLOW),
		// The upper half of the caller's address tells the executable from the shared libraries.
		LOAD(offsetof(struct seccomp_data, instruction_pointer) + 4),
		BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, (uintptr_t)handle >> 32, 0, 1),
		RETURN(SECCOMP_RET_TRAP),
		RETURN(SECCOMP_RET_ALLOW),
	};
	for (int i = 0; i < COUNT; i++)
		filter[FIRST + i] = (struct sock_filter)BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, trapped[i], COUNT - i, 0);
	struct sock_fprog program = {.len = sizeof filter / sizeof *filter, .filter = filter};
	int flags = SECCOMP_FILTER_FLAG_TSYNC | SECCOMP_FILTER_FLAG_TSYNC_ESRCH | SECCOMP_FILTER_FLAG_SPEC_ALLOW;
	return syscall(SYS_seccomp, SECCOMP_SET_MODE_FILTER, flags, &program);
}
