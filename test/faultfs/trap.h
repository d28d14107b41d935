#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <time.h>

enum { READS = 1, WRITES = 2, FLUSHES = 4, WRITE_BACKS = 8 };
enum { MOUNTS = 2 };

// See Fault in faultfs.go.
struct fault {
	int calls, after, error;
	bool lasting, kill, fill;
	bool fired;
};

// The content of a file at its last flush. That of a directory is the output of getdents64, and that of a link its target.
struct flushed {
	uint64_t device, inode;
	char *data;
	size_t length;
	struct timespec modified;
	struct flushed *next;
};

int faultfs_add(int index, int mount, const char *dir);
int faultfs_start(void);
void faultfs_inject(struct fault fault);
struct fault faultfs_fault(void);
struct flushed *faultfs_flushed(uint64_t device, uint64_t inode);
void faultfs_set_clock(struct timespec now);
void faultfs_freeze(int index, int seconds);
int faultfs_blocked(void);
bool faultfs_thaw(void);
void faultfs_forget(void);
int faultfs_resize(int mount, int64_t size);
