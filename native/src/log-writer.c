/*
 * Writes what a container says to a file, as collectors expect it (CRI): `TIME stdout F text`, `P` where a line goes on in the next
 * one. It lives as long as the container, whatever happens to the agent meanwhile.
 *
 * A shim starts it with its own arguments, `config` and the text below, standard output of the container in 3, errors in 4; closing 5
 * says that it is ready. With `terminal` for `config` there are no errors, with `fifos` it opens the two beside the log instead.
 * The text: `MAX_BYTES:MAX_FILES:DIRECTORY`. The log is `log` in there, earlier ones `log.1` and so on.
 *
 * Uses no C library. Built by native/build.
 */
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <time.h>

#include "system.h"

#define LINE 16384
#define PATH 4096
/* How long the rest of a line is waited for, in milliseconds. */
#define PATIENCE 20

static long open_file(const char *path, long flags) { return call(SYS_openat, AT_FDCWD, (long)path, flags, 0640, 0); }

struct stream {
  const char *name;
  int fd;
  int length;
  char text[LINE];
};

static struct stream streams[2];
static char path[PATH], other[PATH];
static int base;
/* 0 while there is none. */
static long file, size, max_size, max_files;

static int put(char *to, long number, int digits) {
  for (int at = digits; at-- > 0; number /= 10) to[at] = '0' + number % 10;
  return digits;
}

/* PATH with `.NUMBER` behind it; 0 for the log itself. */
static char *name_of(char *to, int number) {
  int at = base;
  for (int i = 0; i < base; i++) to[i] = path[i];
  if (number > 0) {
    to[at++] = '.';
    if (number > 9) to[at++] = '0' + number / 10;
    to[at++] = '0' + number % 10;
  }
  to[at] = 0;
  return to;
}

static void begin_file(void) {
  if (file > 0) {
    static char from[PATH];
    call(SYS_close, file, 0, 0, 0, 0);
    for (int number = max_files - 1; number > 0; number--)
      call(SYS_renameat2, AT_FDCWD, (long)name_of(from, number - 1), AT_FDCWD, (long)name_of(other, number), 0);
    if (max_files < 2) call(SYS_unlinkat, AT_FDCWD, (long)name_of(from, 0), 0, 0, 0);
  }
  file = open_file(name_of(other, 0), O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC);
  if (file < 0) file = 0;
  size = !file ? 0 : call(SYS_lseek, file, 0, 2, 0, 0);
}

/* The time as RFC 3339 (civil date from days since 1970). */
static int put_time(char *to) {
  struct timespec now;
  call(SYS_clock_gettime, CLOCK_REALTIME, (long)&now, 0, 0, 0);
  long days = now.tv_sec / 86400 + 719468, second = now.tv_sec % 86400;
  long era = days / 146097, of_era = days % 146097;
  long year = (of_era - of_era / 1460 + of_era / 36524 - of_era / 146096) / 365;
  long of_year = of_era - (365 * year + year / 4 - year / 100);
  long shifted = (5 * of_year + 2) / 153;
  long day = of_year - (153 * shifted + 2) / 5 + 1;
  long month = shifted < 10 ? shifted + 3 : shifted - 9;
  int at = put(to, era * 400 + year + (month <= 2), 4);
  to[at++] = '-', at += put(to + at, month, 2);
  to[at++] = '-', at += put(to + at, day, 2);
  to[at++] = 'T', at += put(to + at, second / 3600, 2);
  to[at++] = ':', at += put(to + at, second / 60 % 60, 2);
  to[at++] = ':', at += put(to + at, second % 60, 2);
  to[at++] = '.', at += put(to + at, now.tv_nsec, 9);
  to[at++] = 'Z';
  return at;
}

static void write_all(const char *from, long length) {
  while (length > 0) {
    long written = call(SYS_write, file, (long)from, length, 0, 0);
    /* A full disk costs lines, never the container. */
    if (written <= 0) return;
    from += written, length -= written, size += written;
  }
}

/* Writes `length` bytes of `text` as a line. */
static void write_line(const char *name, const char *text, int length, char tag) {
  static char line[LINE + 64];
  int at = put_time(line);
  line[at++] = ' ';
  for (int i = 0; i < 6; i++) line[at++] = name[i];
  line[at++] = ' ', line[at++] = tag, line[at++] = ' ';
  for (int i = 0; i < length; i++) line[at++] = text[i];
  line[at++] = '\n';
  if (!file || (size > 0 && size + at > max_size)) begin_file();
  if (file) write_all(line, at);
}

/* Writes all lines that are whole; with `all` also the rest. */
static void flush(struct stream *one, int all) {
  int from = 0;
  for (int at = 0; at < one->length; at++) {
    if (one->text[at] != '\n') continue;
    write_line(one->name, one->text + from, at - from, 'F');
    from = at + 1;
  }
  int rest = one->length - from;
  if (rest > 0 && (all || rest == LINE)) {
    write_line(one->name, one->text + from, rest, 'P');
    rest = 0;
  }
  for (int i = 0; i < rest; i++) one->text[i] = one->text[from + i];
  one->length = rest;
}

static int run(char **argv) {
  const char *text = argv[2];
  long numbers[2] = {0, 0};
  for (int which = 0; which < 2; which++) {
    while (*text >= '0' && *text <= '9') numbers[which] = numbers[which] * 10 + (*text++ - '0');
    if (*text++ != ':') return 2;
  }
  max_size = numbers[0], max_files = numbers[1] > 99 ? 99 : numbers[1];
  int folder = 0;
  while (text[folder] && folder < PATH - 16) path[folder] = text[folder], folder++;
  if (text[folder]) return 2;
  path[folder++] = '/';

  /* A shim asks it to end before everything has been read. */
  struct { void *handler; unsigned long flags; void *restorer; unsigned long mask; } ignore = {(void *)1, 0, 0, 0};
  call(SYS_rt_sigaction, SIGTERM, (long)&ignore, 0, 8, 0);
  call(SYS_rt_sigaction, SIGHUP, (long)&ignore, 0, 8, 0);

  static const char names[2][7] = {"stdout", "stderr"};
  for (int which = 0; which < 2; which++) {
    streams[which].name = names[which], streams[which].fd = 3 + which;
    if (argv[1][0] != 'f') continue;
    for (int i = 0; i < 7; i++) path[folder + i] = names[which][i];
    streams[which].fd = open_file(path, O_RDONLY | O_CLOEXEC);
  }
  path[folder] = 'l', path[folder + 1] = 'o', path[folder + 2] = 'g';
  base = folder + 3;
  begin_file();
  if (argv[1][0] != 'f') call(SYS_close, 5, 0, 0, 0, 0);

  int open = 2;
  if (argv[1][0] == 't') call(SYS_close, 4, 0, 0, 0, 0), streams[1].fd = -1, open--;
  while (open > 0) {
    struct pollfd wanted[2];
    int waits = 0;
    for (int i = 0; i < 2; i++) {
      wanted[i].fd = streams[i].fd, wanted[i].events = POLLIN, wanted[i].revents = 0;
      if (streams[i].length > 0) waits = 1;
    }
    struct timespec patience = {0, PATIENCE * 1000000};
    long ready = call(SYS_ppoll, (long)wanted, 2, waits ? (long)&patience : 0, 0, 0);
    for (int i = 0; i < 2; i++) {
      struct stream *one = &streams[i];
      if (ready == 0) flush(one, 1);
      if (ready <= 0 || !wanted[i].revents) continue;
      long length = call(SYS_read, one->fd, (long)(one->text + one->length), LINE - one->length, 0, 0);
      if (length == -4 || length == -11) continue;
      if (length > 0) one->length += length;
      flush(one, length <= 0);
      if (length <= 0) call(SYS_close, one->fd, 0, 0, 0, 0), one->fd = -1, open--;
    }
  }
  return 0;
}

static void begin(long *stack) {
  int result = stack[0] == 3 ? run((char **)(stack + 1)) : 0;
  for (;;) call(SYS_exit_group, result, 0, 0, 0, 0);
}
