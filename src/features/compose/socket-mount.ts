/**
 * A Unix socket that a container keeps when the agent restarts. A bind mount pins a socket's inode, on which nobody can
 * listen a second time. So the container's mount is a slave of a mount on the host, and each later agent mounts its own
 * socket on top of that one (mount_namespaces(7)). There are never more than two layers.
 */
import { once } from 'node:events';
import { mkdir, open, rename, rm, writeFile } from 'node:fs/promises';
import type { Server } from 'node:net';
import { join } from 'node:path';
import { runOrThrow, type Command } from '../../platform/host/command.js';
import { mountsBelow, removeTree, unmountBelow } from '../../platform/host/mounts.js';

const mountPointIn = (directory: string) => join(directory, 'docker.sock');

/** The descriptor keeps the address short. Node.js unlinks it on close, and an unlinked file takes no mount. */
async function listen(server: Server, directory: string, name: string): Promise<string> {
  const [temporary, path] = [join(directory, 'new'), join(directory, name)];
  await rm(temporary, { force: true });
  const handle = await open(directory);
  server.once('close', () => void handle.close().catch(() => undefined));
  await once(server.listen({ path: `/proc/self/fd/${handle.fd}/new`, writableAll: true }), 'listening');
  await rename(temporary, path);
  return path;
}

/** Returns the path for a new container to mount with `rslave`. The caller closes the server, also after a failure. */
export async function mountSocket(command: Command, server: Server, directory: string): Promise<string> {
  await unmountBelow(directory);
  await removeTree(directory);
  await mkdir(directory, { recursive: true, mode: 0o700 });
  const [socket, point] = [await listen(server, directory, 'first'), mountPointIn(directory)];
  await writeFile(point, '');
  // A mount of a private mount starts a peer group of its own, and still reaches a runtime in another namespace.
  await runOrThrow(command, 'mount', ['--bind', '--make-private', '--', socket, socket]);
  await runOrThrow(command, 'mount', ['--bind', '--make-shared', '--', socket, point]);
  await runOrThrow(command, 'umount', ['--', socket]);
  return point;
}

/** Replaces the socket of an earlier agent. After a reboot there is no mount, and no container that has it. */
export async function remountSocket(command: Command, server: Server, directory: string): Promise<void> {
  const point = mountPointIn(directory);
  const layers = await mountsBelow(point);
  if (layers.length === 0) return;
  if (layers.length > 1) await runOrThrow(command, 'umount', ['--lazy', '--', point]);
  await runOrThrow(command, 'mount', ['--bind', '-o', 'ro', '--', await listen(server, directory, 'later'), point]);
}
