/**
 * The smallest memory limit that a container gets. Docker Engine refuses less than 6 MiB, and the runc of Debian 13
 * uses over 12 MiB in the container's cgroup before it starts the container's program.
 */
export const MIN_MEMORY_BYTES = 16 * 2 ** 20;
