/*
 * Works on the extents of a btrfs subvolume. It finds files in the subvolume's tree and opens them by handle, so no name
 * that a pod chose is ever followed or printed. The exit code is the error number of what failed.
 *
 *   extents quotas SUBVOLUME    prints the file system's UUID in hex, the subvolume's generation, and 1 if the kernel's
 *                               counts are up to date or else 0. Then a line "ID REFERENCED EXCLUSIVE LIMIT" follows for
 *                               the subvolume and for each one nested in it
 *   extents count SUBVOLUME     prints "ID REFERENCED EXCLUSIVE" for the same subvolumes, from their trees and not from
 *                               the kernel's counts. What only other subvolumes share with them counts as exclusive
 *   extents all SUBVOLUME       the same for all subvolumes of the file system
 *   extents written SUBVOLUME GENERATION
 *                               prints the bytes that the files in it and in nested subvolumes have at least, from only
 *                               the parts of their trees that have changed since that generation
 *   extents verify SUBVOLUME    reads all data from the disk at idle priority; damage gives EIO or EUCLEAN
 *   extents reclaim SUBVOLUME SCRATCH BYTES_PER_SECOND MAX_BYTES
 *                               moves what files still use of partly overwritten extents, and prints the bytes moved
 *   extents exchange SUBVOLUME OTHER
 *                               gives each of the two the other's name, in one step
 *
 * Data is moved by copying it to a temporary file in the directory SCRATCH and deduplicating the original against that.
 * The kernel compares both under its locks, so a concurrent write is never lost, and the file's times do not change.
 *
 * Uses no C library. Built by native/build.
 */
#include <errno.h>
#include <linux/btrfs.h>
#include <linux/btrfs_tree.h>
#include <linux/fcntl.h>
#include <linux/fs.h>

#include "system.h"

typedef unsigned long u64;
typedef struct __attribute__((packed)) { u64 transid, objectid, offset; unsigned type, length; } Item;

#define MIB (1ul << 20)
#define BLOCK 4096ul
#define MAX_SUBVOLUMES 4096
#define ITEM_HEADER 25
#define ROOT_NODE (16 * 1024)
#define MAX_PIECES (1 << 18)
#define SLOTS (2 * MAX_PIECES)
/* A small piece costs a seek and a transaction, so it counts as this much towards the rate. */
#define MIN_COST (16 * 1024)
#define FILEID_BTRFS_WITHOUT_PARENT 0x4d
#define IOPRIO_WHO_PROCESS 1
#define IOPRIO_IDLE (3 << 13)
#define IS_REGULAR(mode) (((mode) & 0170000) == 0100000)

static long subvolume;
static struct btrfs_ioctl_get_subvol_info_args info;
static char data[MIB] __attribute__((aligned(BLOCK)));

static long must(long result) {
  if (result < 0) call(SYS_exit_group, -result);
  return result;
}

static u64 least(u64 a, u64 b) { return a < b ? a : b; }

static u64 number_in(const char *text) {
  u64 number = 0;
  while (*text) number = number * 10 + (*text++ - '0');
  return number;
}

static void print(u64 number, char end) {
  char text[21], *at = text + sizeof text;
  *--at = end;
  do *--at = '0' + number % 10;
  while (number /= 10);
  must(call(SYS_write, 1, (long)at, text + sizeof text - at));
}

typedef struct { u64 objectid, type, offset; } Key;

/* Searches skip the tree blocks that are older. */
static u64 min_transid;

/* Visits the items of a tree between two keys, in their order. `visit` must not search. */
static void search(u64 tree, Key from, Key to, void (*visit)(const Item *, const void *)) {
  static struct { struct btrfs_ioctl_search_key key; u64 size; char items[128 * 1024]; } found;
  for (;;) {
    found.key.tree_id = tree;
    found.key.min_objectid = from.objectid, found.key.min_type = from.type, found.key.min_offset = from.offset;
    found.key.max_objectid = to.objectid, found.key.max_type = to.type, found.key.max_offset = to.offset;
    found.key.min_transid = min_transid, found.key.max_transid = -1, found.key.nr_items = -1, found.size = sizeof found.items;
    long result = call(SYS_ioctl, subvolume, BTRFS_IOC_TREE_SEARCH_V2, (long)&found);
    /* Another subvolume may have been deleted meanwhile. */
    if (result == -ENOENT && tree >= BTRFS_FIRST_FREE_OBJECTID && tree != info.treeid) return;
    must(result);
    if (found.key.nr_items == 0) return;
    for (char *at = found.items; found.key.nr_items--;) {
      const Item *item = (const Item *)at;
      visit(item, item + 1);
      from = (Key){item->objectid, item->type + (item->offset == -1ul), item->offset + 1};
      at += sizeof *item + item->length;
    }
  }
}

/* ---- quotas ---- */

static u64 ids[MAX_SUBVOLUMES], id_count, referenced, exclusive, limit, status;

static void note_quota(const Item *item, const void *body) {
  const struct btrfs_qgroup_info_item *use = body;
  const struct btrfs_qgroup_limit_item *limits = body;
  if (item->type == BTRFS_ROOT_REF_KEY && id_count < MAX_SUBVOLUMES) ids[id_count++] = item->offset;
  if (item->type == BTRFS_QGROUP_STATUS_KEY) status = ((const struct btrfs_qgroup_status_item *)body)->flags;
  if (item->type == BTRFS_QGROUP_INFO_KEY) referenced = use->rfer, exclusive = use->excl;
  if (item->type == BTRFS_QGROUP_LIMIT_KEY && limits->flags & BTRFS_QGROUP_LIMIT_MAX_RFER) limit = limits->max_rfer;
}

static void list_nested(void) {
  ids[id_count++] = info.treeid;
  for (u64 at = 0; at < id_count; at++)
    search(BTRFS_ROOT_TREE_OBJECTID, (Key){ids[at], BTRFS_ROOT_REF_KEY, 0}, (Key){ids[at], BTRFS_ROOT_REF_KEY, -1}, note_quota);
}

static void quotas(void) {
  static struct btrfs_ioctl_fs_info_args system;
  must(call(SYS_ioctl, subvolume, BTRFS_IOC_FS_INFO, (long)&system));
  for (int at = 0; at < 32; at++) data[at] = "0123456789abcdef"[system.fsid[at / 2] >> (at % 2 ? 0 : 4) & 15];
  data[32] = ' ';
  must(call(SYS_write, 1, (long)data, 33));
  search(BTRFS_QUOTA_TREE_OBJECTID, (Key){0, BTRFS_QGROUP_STATUS_KEY, 0}, (Key){0, BTRFS_QGROUP_STATUS_KEY, 0}, note_quota);
  print(info.generation, ' ');
  print(!(status & (BTRFS_QGROUP_STATUS_FLAG_INCONSISTENT | BTRFS_QGROUP_STATUS_FLAG_RESCAN)), '\n');
  list_nested();
  for (u64 at = 0; at < id_count; at++) {
    u64 id = ids[at];
    Key use = {0, BTRFS_QGROUP_INFO_KEY, id}, limits = {0, BTRFS_QGROUP_LIMIT_KEY, id};
    referenced = exclusive = limit = 0;
    search(BTRFS_QUOTA_TREE_OBJECTID, use, use, note_quota);
    search(BTRFS_QUOTA_TREE_OBJECTID, limits, limits, note_quota);
    print(id, ' '), print(referenced, ' '), print(exclusive, ' '), print(limit, '\n');
  }
}

/* ---- count ---- */

/*
 * Memory is bounded by sampling. Something smaller than `grain` is kept with the probability of its share of that, and
 * then counts as `grain`. Its hash decides, so all subvolumes agree. Data is counted exactly until the table overflows.
 */
static u64 grain, sample_count, counting;
/* `last` is the index in `ids` of the last subvolume that has it. A slot of another grain is free. */
static struct Sample { u64 hash, grain; unsigned last, is_shared; } samples[SLOTS];
static struct { u64 referenced, exclusive; } totals[MAX_SUBVOLUMES];

static u64 mixed(u64 number) {
  number = (number ^ number >> 32) * 0x9e3779b97f4a7c15;
  number = (number ^ number >> 29) * 0xbf58476d1ce4e5b9;
  return number ^ number >> 32;
}

static void add_sample(u64 hash, u64 size) {
  if ((hash >> 20) % grain >= size || sample_count == MAX_PIECES) return;
  u64 slot = hash % SLOTS;
  while (samples[slot].grain == grain && samples[slot].hash != hash) slot = (slot + 1) % SLOTS;
  struct Sample *sample = samples + slot;
  u64 weight = size < grain ? grain : size;
  if (sample->grain != grain) {
    *sample = (struct Sample){hash, grain, counting, 0};
    sample_count++;
    totals[counting].exclusive += weight;
  } else if (sample->last == counting) return;
  else if (!sample->is_shared) {
    totals[sample->last].exclusive -= weight;
    sample->is_shared = 1;
  }
  sample->last = counting;
  totals[counting].referenced += weight;
}

static u64 file_bytes;

static void count_item(const Item *item, const void *body) {
  const struct btrfs_file_extent_item *extent = body;
  /* Items of one key are in the same leaf if that is of the same transaction. Leaves are about four fifths full. */
  u64 hash = mixed(mixed(mixed(item->transid << 8 | item->type) + item->objectid) + item->offset);
  add_sample(hash, (ITEM_HEADER + item->length) * 5 / 4);
  if (item->type != BTRFS_EXTENT_DATA_KEY) return;
  if (extent->type == BTRFS_FILE_EXTENT_INLINE) file_bytes += extent->ram_bytes;
  else if (extent->disk_bytenr != 0)
    file_bytes += extent->num_bytes, add_sample(mixed(extent->disk_bytenr), extent->disk_num_bytes);
}

static void count_trees(void) {
  for (grain = BLOCK;; grain *= 4) {
    sample_count = file_bytes = 0;
    for (counting = 0; counting < id_count && sample_count < MAX_PIECES; counting++) {
      totals[counting].referenced = totals[counting].exclusive = ROOT_NODE;
      search(ids[counting], (Key){0, 0, 0}, (Key){BTRFS_LAST_FREE_OBJECTID, 0, 0}, count_item);
    }
    if (sample_count < MAX_PIECES) break;
  }
}

/* Files that share extents or are compressed take less than their length. */
static void print_written(void) {
  u64 taken = 0;
  for (u64 at = 0; at < id_count; at++) taken += totals[at].referenced;
  print(least(file_bytes, taken), '\n');
}

static void print_counts(void) {
  for (u64 at = 0; at < id_count; at++)
    print(ids[at], ' '), print(totals[at].referenced, ' '), print(totals[at].exclusive, '\n');
}

/* ---- the walk through all regular files ---- */

static struct { u64 inode, generation; long descriptor; } file;
static void (*on_extent)(u64 offset, const struct btrfs_file_extent_item *), (*on_file_end)(void);

/* Opens the current file at first use. Negative if it was deleted meanwhile, or if somebody holds a lease on it. */
static long opened(long flags) {
  if (file.descriptor) return file.descriptor;
  struct { unsigned bytes, type; u64 inode, root; unsigned generation; } handle = {
      20, FILEID_BTRFS_WITHOUT_PARENT, file.inode, info.treeid, file.generation};
  long result = call(SYS_open_by_handle_at, subvolume, (long)&handle, O_RDONLY | O_NOATIME | O_NONBLOCK | flags);
  return file.descriptor = result == -ESTALE || result == -ENOENT || result == -EAGAIN ? result : must(result);
}

static void visit_file(const Item *item, const void *body) {
  const struct btrfs_inode_item *inode = body;
  const struct btrfs_file_extent_item *extent = body;
  if (item->type == BTRFS_INODE_ITEM_KEY && IS_REGULAR(inode->mode)) {
    on_file_end();
    if (file.descriptor > 0) call(SYS_close, file.descriptor);
    file.inode = item->objectid, file.generation = inode->generation, file.descriptor = 0;
  }
  if (item->type != BTRFS_EXTENT_DATA_KEY || item->objectid != file.inode) return;
  if (extent->type != BTRFS_FILE_EXTENT_INLINE && extent->disk_bytenr != 0) on_extent(item->offset, extent);
}

static void walk(void) {
  search(info.treeid, (Key){0, 0, 0}, (Key){BTRFS_LAST_FREE_OBJECTID, 0, 0}, visit_file);
  on_file_end();
}

/* ---- verify ---- */

static u64 unread, unread_end;

static void read_range(void) {
  for (; unread < unread_end && opened(O_DIRECT) > 0; unread += MIB) {
    u64 length = least(MIB, unread_end - unread);
    /* If a page of the buffer is not resident, btrfs reads from the page cache instead, which hides the damage. */
    for (u64 at = 0; at < length; at += BLOCK) ((volatile char *)data)[at] = 0;
    must(call(SYS_pread64, file.descriptor, (long)data, length, unread));
  }
  unread = unread_end = 0;
}

static void extend_range(u64 offset, const struct btrfs_file_extent_item *extent) {
  if (offset != unread_end) read_range(), unread = offset;
  unread_end = offset + extent->num_bytes;
}

/* ---- reclaim ---- */

static const char *scratch;
static u64 rate, budget, moved;
/* A hash table of the extents that `pieces` refer to. A slot of an earlier round is free. */
static struct Extent { u64 address, round; unsigned size, used; } extents[SLOTS];
static struct Piece { u64 offset; unsigned length, slot; } pieces[MAX_PIECES], batch[MIB / MIN_COST];
/* No extent of this round can have a piece at or beyond `reach` in the file. */
static u64 piece_count, past_rounds, reach, batch_count, batch_cost;

static void finish(void) {
  print(moved, '\n');
  call(SYS_exit_group, 0);
}

/* The kernel shares extents only between files that both have checksums, or both have none. */
static long temporary_like(long original) {
  long copy = must(call(SYS_openat, AT_FDCWD, (long)scratch, O_TMPFILE | O_RDWR, 0600)), flags = 0;
  must(call(SYS_ioctl, original, FS_IOC_GETFLAGS, (long)&flags));
  flags &= FS_NOCOW_FL;
  must(call(SYS_ioctl, copy, FS_IOC_SETFLAGS, (long)&flags));
  return copy;
}

static void move_batch(void) {
  static struct { struct file_dedupe_range from; struct file_dedupe_range_info to; } same;
  u64 flags = 0;
  /* The kernel would deduplicate in a fenced volume too. */
  must(call(SYS_ioctl, subvolume, BTRFS_IOC_SUBVOL_GETFLAGS, (long)&flags));
  if (flags & BTRFS_SUBVOL_RDONLY || moved >= budget) finish();
  long copy = temporary_like(file.descriptor);
  for (struct Piece *piece = batch; piece < batch + batch_count; piece++) {
    long length = call(SYS_pread64, file.descriptor, (long)data, piece->length, piece->offset);
    /* Damaged data stays where it is, and so does a file that is small enough to be stored inline. */
    if (length <= 0 || piece->offset + length < BLOCK) piece->length = 0;
    else piece->length = must(call(SYS_pwrite64, copy, (long)data, length, piece->offset));
  }
  must(call(SYS_sync_file_range, copy, 0, 0, SYNC_FILE_RANGE_WRITE_AND_WAIT));
  for (struct Piece *piece = batch; piece < batch + batch_count; piece++) {
    if (piece->length == 0) continue;
    same.from.src_offset = same.to.dest_offset = piece->offset;
    same.from.src_length = piece->length, same.from.dest_count = 1, same.to.dest_fd = file.descriptor;
    must(call(SYS_ioctl, copy, FIDEDUPERANGE, (long)&same));
    if (same.to.status == -ENOSPC || same.to.status == -EDQUOT) must(same.to.status);
    if (same.to.status == FILE_DEDUPE_RANGE_SAME) moved += piece->length;
  }
  call(SYS_close, copy);
  long pause[2] = {batch_cost / rate, batch_cost % rate * 1000000000 / rate};
  call(SYS_nanosleep, (long)pause);
  batch_count = batch_cost = 0;
}

/* Moves the pieces of the extents that are at least a quarter unused: at most three bytes for each that is freed. */
static void end_round(void) {
  for (struct Piece *piece = pieces; piece < pieces + piece_count; piece++) {
    struct Extent *extent = extents + piece->slot;
    if (extent->used > extent->size / 4 * 3 || opened(0) < 0) continue;
    for (u64 done = 0; done < piece->length; done += MIB / 4) {
      u64 length = least(MIB / 4, piece->length - done);
      batch[batch_count++] = (struct Piece){piece->offset + done, length, 0};
      batch_cost += length < MIN_COST ? MIN_COST : length;
      if (batch_cost >= MIB) move_batch();
    }
  }
  piece_count = reach = 0;
  past_rounds++;
}

static void end_file(void) {
  end_round();
  if (batch_count > 0) move_batch();
}

static void add_piece(u64 offset, const struct btrfs_file_extent_item *item) {
  if (item->num_bytes >= item->ram_bytes) return;
  if (offset >= reach || piece_count == MAX_PIECES) end_round();
  u64 slot = (item->disk_bytenr * 0x9e3779b97f4a7c15 >> 40) % SLOTS;
  while (extents[slot].round > past_rounds && extents[slot].address != item->disk_bytenr) slot = (slot + 1) % SLOTS;
  struct Extent *extent = extents + slot;
  if (extent->round <= past_rounds) *extent = (struct Extent){item->disk_bytenr, past_rounds + 1, item->ram_bytes, 0};
  extent->used = least(extent->size, extent->used + item->num_bytes);
  pieces[piece_count++] = (struct Piece){offset, item->num_bytes, slot};
  u64 end = offset + item->ram_bytes - item->offset;
  if (end > reach) reach = end;
}

static void begin(long *stack) {
  long count = stack[0];
  char **arguments = (char **)(stack + 1);
  char command = count > 2 ? arguments[1][0] : must(-EINVAL);
  subvolume = must(call(SYS_openat, AT_FDCWD, (long)arguments[2], O_RDONLY | O_DIRECTORY | O_NOFOLLOW));
  must(call(SYS_ioctl, subvolume, BTRFS_IOC_GET_SUBVOL_INFO, (long)&info));
  if (command == 'q') quotas();
  else if (command == 'c') list_nested(), count_trees(), print_counts();
  else if (command == 'w' && count == 4)
    list_nested(), min_transid = number_in(arguments[3]) + 1, count_trees(), print_written();
  else if (command == 'a') {
    search(BTRFS_ROOT_TREE_OBJECTID, (Key){BTRFS_FS_TREE_OBJECTID, 0, 0}, (Key){BTRFS_LAST_FREE_OBJECTID, 0, 0}, note_quota);
    count_trees(), print_counts();
  } else if (command == 'v') {
    call(SYS_ioprio_set, IOPRIO_WHO_PROCESS, 0, IOPRIO_IDLE);
    on_extent = extend_range, on_file_end = read_range;
    walk();
  } else if (command == 'r' && count == 6) {
    scratch = arguments[3], rate = number_in(arguments[4]), budget = number_in(arguments[5]);
    on_extent = add_piece, on_file_end = end_file;
    walk();
    finish();
  } else if (command == 'e' && count == 4)
    must(call(SYS_renameat2, AT_FDCWD, (long)arguments[2], AT_FDCWD, (long)arguments[3], RENAME_EXCHANGE));
  else must(-EINVAL);
  call(SYS_exit_group, 0);
}
