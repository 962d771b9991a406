/** A mount namespace with a slave mount stands in for a container. */
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtemp, writeFile } from 'node:fs/promises';
import { connect, createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { mountSocket, remountSocket } from '../../../src/features/compose/socket-mount.js';
import { systemCommand } from '../../../src/platform/host/command.js';
import { mountsBelow, removeTree, unmountBelow } from '../../../src/platform/host/mounts.js';

describe("a container's docker.sock", () => {
  it('leads to each later agent, without piling up mounts', async function () {
    this.timeout(60_000);
    if (process.getuid?.() !== 0) return this.skip();
    const root = await mkdtemp(join(tmpdir(), 'skein-socket-'));
    const [directory, inside] = [join(root, 'long'.repeat(30)), join(root, 'inside')];
    const serverOf = (name: string) => createServer((socket) => socket.end(name));
    let server = serverOf('first');
    await writeFile(inside, '');
    const point = await mountSocket(systemCommand, server, directory);
    const script = 'mount --rbind -o ro "$0" "$1" && echo && exec cat';
    const container = spawn('unshare', ['--mount', '--propagation', 'slave', 'sh', '-c', script, point, inside]);
    const answer = async () => String(await connect(`/proc/${container.pid}/root${inside}`).toArray());
    try {
      await once(container.stdout, 'data');
      assert.equal(await answer(), 'first');
      for (const name of ['second', 'third', 'fourth']) {
        await once(server.close(), 'close');
        await remountSocket(systemCommand, (server = serverOf(name)), directory);
        assert.deepEqual([await answer(), (await mountsBelow(root)).length], [name, 2]);
      }
    } finally {
      container.kill();
      server.close();
      await unmountBelow(root);
      await removeTree(root);
    }
  });
});
