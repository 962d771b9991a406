/*
 * Owns the netfilter queues in which the kernel holds packets for sleeping pods, because the agent cannot open a netlink socket.
 * Netlink messages on its input go to the kernel, and the kernel's go to its output. It ends with its input, or with the number
 * of an error; the kernel then drops what it held.
 *
 * Uses no C library. Built by native/build.
 */
#include <errno.h>
#include <linux/netlink.h>
#include <poll.h>
#include <signal.h>
#include <sys/socket.h>

#include "system.h"

static struct { struct nlmsghdr header; char body[8192]; } message;

static long checked(long result) {
  if (result < 0) call(SYS_exit_group, -result);
  return result;
}

/* Reads or writes so many bytes, or ends the program. */
static void transfer(long number, long fd, char *bytes, long length) {
  while (length > 0) {
    long done = checked(call(number, fd, (long)bytes, length));
    if (done == 0) call(SYS_exit_group, 0);
    bytes += done, length -= done;
  }
}

static void begin(long *stack) {
  /* A service manager may signal all processes of the agent at once. If this one ended first, every pod would wake. */
  long signals = 1 << (SIGHUP - 1) | 1 << (SIGINT - 1) | 1 << (SIGTERM - 1);
  call(SYS_rt_sigprocmask, SIG_BLOCK, (long)&signals, 0, sizeof signals);

  long fd = checked(call(SYS_socket, AF_NETLINK, SOCK_RAW, NETLINK_NETFILTER));
  /* The notices of all full queues fit, so a flood at some pods costs the others no packet. */
  int on = 1, room = 16 << 20;
  call(SYS_setsockopt, fd, SOL_SOCKET, SO_RCVBUFFORCE, (long)&room, sizeof room);
  checked(call(SYS_setsockopt, fd, SOL_NETLINK, NETLINK_NO_ENOBUFS, (long)&on, sizeof on));

  for (;;) {
    struct pollfd sources[] = {{0, POLLIN, 0}, {fd, POLLIN, 0}};
    checked(call(SYS_ppoll, (long)sources, 2));
    if (sources[0].revents) {
      transfer(SYS_read, 0, (char *)&message, NLMSG_HDRLEN);
      long length = message.header.nlmsg_len;
      if (length < NLMSG_HDRLEN || length > sizeof message) checked(-EMSGSIZE);
      transfer(SYS_read, 0, message.body, length - NLMSG_HDRLEN);
      checked(call(SYS_write, fd, (long)&message, length));
    }
    if (sources[1].revents) {
      long length = checked(call(SYS_read, fd, (long)&message, sizeof message));
      transfer(SYS_write, 1, (char *)&message, NLMSG_ALIGN(length));
    }
  }
}
