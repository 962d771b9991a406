/*
 * Speaks to the kernel in network namespaces for the agent, which can neither enter one nor open a netlink socket. It knows nothing
 * of what it passes on, answers in the order it was asked, and ends with its input.
 *
 * Asked:    kind, pid, length (4 bytes each), then so many bytes. The namespace is that of the process; with 0 its own.
 *             kind 0: the bytes are rtnetlink messages.
 *             kind 1: they are the path of a file below /proc/sys/net, a zero, and what is written to it.
 * Answered: error number or 0, length (4 bytes each), then all that the kernel replied.
 *
 * Uses no C library. Built by native/build.
 */
#include <errno.h>
#include <fcntl.h>
#include <linux/netlink.h>
#include <linux/sched.h>
#include <sys/socket.h>

#include "system.h"

/* Of a question, and of an answer; program.ts knows it, too. */
#define MOST 32768

static struct { unsigned kind, pid, length; char bytes[MOST + 1]; } question;
static struct { int error; unsigned length; char bytes[MOST]; } answer;

static long open_file(const char *path, long flags) { return call(SYS_openat, AT_FDCWD, (long)path, flags); }

/* Reads or writes so many bytes, or ends the program. */
static void whole(long number, long fd, void *bytes, long length) {
  for (long done = 0, more; done < length; done += more)
    if ((more = call(number, fd, (long)bytes + done, length - done)) <= 0) call(SYS_exit_group, 0, 0, 0);
}

/* These return the negative of an error number when they fail. */

static long enter(unsigned pid) {
  char path[32], *at = path + sizeof path;
  for (int i = sizeof "/ns/net"; i > 0; i--) *--at = "/ns/net"[i - 1];
  do *--at = '0' + pid % 10;
  while (pid /= 10);
  for (int i = 6; i > 0; i--) *--at = "/proc/"[i - 1];
  long fd = open_file(at, O_RDONLY);
  if (fd < 0) return fd;
  long result = call(SYS_setns, fd, CLONE_NEWNET, 0);
  call(SYS_close, fd, 0, 0);
  return result;
}

/* The kernel has done all, and replied, when the write returns. */
static long exchange(void) {
  long fd = call(SYS_socket, AF_NETLINK, SOCK_RAW | SOCK_NONBLOCK, NETLINK_ROUTE);
  if (fd < 0) return fd;
  long result = call(SYS_write, fd, (long)question.bytes, question.length);
  while (result > 0) {
    result = call(SYS_read, fd, (long)answer.bytes + answer.length, MOST - answer.length);
    if (result > 0 && (answer.length += result) == MOST) result = -EMSGSIZE;
  }
  call(SYS_close, fd, 0, 0);
  return result == -EAGAIN ? 0 : result;
}

static long set(void) {
  unsigned value = 0;
  question.bytes[question.length] = 0;
  while (question.bytes[value++]) continue;
  if (value > question.length) return -EINVAL;
  long fd = open_file(question.bytes, O_WRONLY);
  if (fd < 0) return fd;
  long result = call(SYS_write, fd, (long)question.bytes + value, question.length - value);
  call(SYS_close, fd, 0, 0);
  return result;
}

static void begin(long *stack) {
  long home = open_file("/proc/self/ns/net", O_RDONLY);
  while (home >= 0) {
    whole(SYS_read, 0, &question, 12);
    if (question.length > MOST) break;
    whole(SYS_read, 0, question.bytes, question.length);
    answer.length = 0;
    long result = question.pid ? enter(question.pid) : 0;
    if (result == 0) {
      result = question.kind ? set() : exchange();
      /* It must not keep a pod's network alive, nor take it for the machine's. */
      if (question.pid && call(SYS_setns, home, CLONE_NEWNET, 0) < 0) break;
    }
    answer.error = result < 0 ? -result : 0;
    whole(SYS_write, 1, &answer, 8 + answer.length);
  }
  call(SYS_exit_group, 1, 0, 0);
}
