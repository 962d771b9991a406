/*
 * The first process of a container that holds its pod's namespaces itself: waits until the agent has connected the pod's
 * network, then becomes the container's program (its arguments), found as execvp(3) finds it. When there is no such program the
 * agent hears the error number. An agent that went away meanwhile is waited for. Without arguments it ends at once.
 *
 * Uses no C library. Built by native/build.
 */
#include <errno.h>
#include <linux/un.h>
#include <sys/socket.h>
#include <time.h>

#include "system.h"

#define SOCKET "/dev/.skein/socket"
#define DEFAULT_PATH "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"

/* The connection to the agent once it says that the network is there. */
static int wait_for_agent(void) {
  static const struct sockaddr_un address = {AF_UNIX, SOCKET};
  struct timespec pause = {0, 1000000};
  for (;;) {
    char word;
    int fd = call(SYS_socket, AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, 0);
    if (fd >= 0 && call(SYS_connect, fd, (long)&address, sizeof address, 0) == 0 && call(SYS_read, fd, (long)&word, 1, 0) == 1)
      return fd;
    call(SYS_close, fd, 0, 0, 0);
    call(SYS_nanosleep, (long)&pause, 0, 0, 0);
    if (pause.tv_nsec < 200000000) pause.tv_nsec *= 2;
  }
}

static const char *path_of(char **environment) {
  for (; *environment; environment++) {
    const char *entry = *environment, *name = "PATH=";
    while (*name && *entry == *name) entry++, name++;
    if (!*name) return entry;
  }
  return DEFAULT_PATH;
}

/* Returns the error number of what came closest. */
static int become(char **arguments, char **environment) {
  char file[4096];
  int problem = ENOENT;
  for (const char *c = arguments[0]; *c; c++)
    if (*c == '/') return -call(SYS_execve, (long)arguments[0], (long)arguments, (long)environment, 0);
  for (const char *path = path_of(environment);; path++) {
    char *end = file, *limit = file + sizeof file - 2;
    while (*path && *path != ':' && end < limit) *end++ = *path++;
    if (end == file) *end++ = '.';
    *end++ = '/';
    for (const char *c = arguments[0]; end < limit && (*end = *c); c++) end++;
    *end = 0;
    int error = -call(SYS_execve, (long)file, (long)arguments, (long)environment, 0);
    if (error != ENOENT && error != ENOTDIR) problem = error;
    if (error != ENOENT && error != ENOTDIR && error != EACCES) return error;
    while (*path && *path != ':') path++;
    if (!*path) return problem;
  }
}

static void begin(long *stack) {
  long count = stack[0];
  char **arguments = (char **)(stack + 1);
  int code = 0;
  if (count > 1) {
    int agent = wait_for_agent();
    char problem = become(arguments + 1, arguments + count + 1);
    call(SYS_write, agent, (long)&problem, 1, 0);
    code = problem == ENOENT ? 127 : 126;
  }
  call(SYS_exit_group, code, 0, 0, 0);
}
