/*
 * The CNI plugin that a CRI runtime calls for a new sandbox. It enters the sandbox's network namespace and waits there while the agent
 * connects that namespace, which it finds by this process' id. The agent also frees addresses, so every command but ADD just succeeds.
 *
 * To the socket that the configuration names: the process id (4 bytes), then the CNI_ variables, each ending in a zero byte.
 * From it: the exit code (1 byte), then the text for standard output.
 *
 * With a configuration that names no socket it is the `loopback` plugin, which containerd calls too: it brings `lo` up.
 *
 * Uses no C library. Built by native/build.
 */
#include <linux/fcntl.h>
#include <linux/sched.h>
#include <linux/sockios.h>
#include <linux/un.h>
#include <sys/socket.h>

#include "system.h"

#define MOST 65536
#define UP 1
#define FAILURE(text) "{\"cniVersion\":\"0.3.1\",\"code\":11,\"msg\":\"" text "\"}"

static char buffer[MOST + 1];
static struct sockaddr_un address;
static struct { char name[16]; short flags; char rest[22]; } link;

/* What follows the prefix, or 0 if the text does not begin with it. */
static const char *after(const char *text, const char *prefix) {
  while (*prefix && *text == *prefix) text++, prefix++;
  return *prefix ? 0 : text;
}

static const char *variable(char **environment, const char *prefix) {
  for (const char *value; *environment; environment++)
    if ((value = after(*environment, prefix))) return value;
  return "";
}

static void write_all(long fd, const void *bytes, long length) {
  for (long done = 0, more; done < length; done += more)
    if ((more = call(SYS_write, fd, (long)bytes + done, length - done)) <= 0) return;
}

static long read_all(long fd) {
  long length = 0;
  for (long more; (more = call(SYS_read, fd, (long)buffer + length, MOST - length)) > 0;) length += more;
  buffer[length] = 0;
  return length;
}

static void finish(long code, const char *output) {
  write_all(1, output, length_of(output));
  call(SYS_exit_group, code, 0, 0);
}

/* The agent writes only paths that JSON needs no escapes for. */
static int find_socket(void) {
  const char *at = 0;
  for (const char *from = buffer; *from && !at; from++) at = after(from, "\"skeinSocket\"");
  if (!at) return 0;
  while (*at && *at++ != '"') continue;
  for (unsigned i = 0; i + 1 < sizeof address.sun_path && at[i] && at[i] != '"'; i++) address.sun_path[i] = at[i];
  address.sun_family = AF_UNIX;
  return 1;
}

static void bring_up_loopback(void) {
  long fd = call(SYS_socket, AF_INET, SOCK_DGRAM, 0);
  link.name[0] = 'l', link.name[1] = 'o';
  long result = call(SYS_ioctl, fd, SIOCGIFFLAGS, (long)&link);
  link.flags |= UP;
  if (result < 0 || call(SYS_ioctl, fd, SIOCSIFFLAGS, (long)&link) < 0) finish(1, FAILURE("cannot bring up lo"));
  finish(0, "{}");
}

static void ask_agent(char **environment) {
  long fd = call(SYS_socket, AF_UNIX, SOCK_STREAM, 0);
  if (call(SYS_connect, fd, (long)&address, sizeof address) < 0) finish(1, FAILURE("the skein agent is not running"));
  unsigned pid = call(SYS_getpid, 0, 0, 0);
  write_all(fd, &pid, sizeof pid);
  for (; *environment; environment++)
    if (after(*environment, "CNI_")) write_all(fd, *environment, length_of(*environment) + 1);
  call(SYS_shutdown, fd, SHUT_WR, 0);
  if (read_all(fd) == 0) finish(1, FAILURE("the skein agent did not answer"));
  finish(buffer[0], buffer + 1);
}

static void begin(long *stack) {
  char **environment = (char **)(stack + stack[0] + 2);
  const char *command = variable(environment, "CNI_COMMAND=");
  if (!*command) finish(1, FAILURE("this is a CNI plugin: CNI_COMMAND is not set"));
  read_all(0);
  if (after(command, "VERSION")) finish(0, "{\"cniVersion\":\"0.3.1\",\"supportedVersions\":[\"0.3.0\",\"0.3.1\"]}");
  if (!after(command, "ADD")) finish(0, "");
  long namespace = call(SYS_openat, AT_FDCWD, (long)variable(environment, "CNI_NETNS="), O_RDONLY);
  if (call(SYS_setns, namespace, CLONE_NEWNET, 0) < 0) finish(1, FAILURE("cannot enter the network namespace"));
  if (find_socket()) ask_agent(environment);
  bring_up_loopback();
}
