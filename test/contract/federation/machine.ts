/** A machine with a real btrfs pool, whose copy store is called over HTTP as a peer calls it. */
import { execFileSync } from 'node:child_process';
import { once } from 'node:events';
import { existsSync } from 'node:fs';
import { mkdtemp, rm } from 'node:fs/promises';
import { createServer, request } from 'node:http';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { systemClock, type Clock } from '../../../src/base/clock.js';
import { silentLogger } from '../../../src/base/log.js';
import { systemRandom } from '../../../src/base/random.js';
import { copyNodes, copyServer } from '../../../src/federation/volumes/node-transport.js';
import { systemCommand } from '../../../src/host/command.js';
import { MachinePool } from '../../../src/node/volumes/pool/machine-pool.js';
import { PoolTrashDisk } from '../../../src/node/volumes/trash/pool-trash-disk.js';
import { Trash } from '../../../src/node/volumes/trash/trash.js';

export const MIB = 2 ** 20;

export async function startMachine(clock: Clock = systemClock) {
  const directory = await mkdtemp(join(tmpdir(), 'skein-linked-'));
  const command = systemCommand;
  const pool = new MachinePool({ command, log: silentLogger }, { root: directory, fileBytes: 512 * MIB });
  /** Volumes that a pod has. */
  const used = new Set<string>();
  const stateOf = (volume: string) => Promise.resolve(used.has(volume) ? ('used' as const) : ('idle' as const));
  const trash = new Trash({ clock, log: silentLogger, disk: new PoolTrashDisk(command, pool) });
  const serve = copyServer({ clock, random: systemRandom, command, pool, trash, stateOf });
  const traffic = { receivedBytes: 0 };
  const server = createServer((incoming, response) => {
    const { socket } = incoming;
    const before = socket.bytesRead;
    response.once('close', () => (traffic.receivedBytes += socket.bytesRead - before));
    void serve(incoming, response);
  }).listen(0, '127.0.0.1');
  await once(server, 'listening');
  const { port } = server.address() as AddressInfo;
  const nodes = copyNodes((_node, method, path, signal) =>
    request({ host: '127.0.0.1', port, method, path, ...(signal ? { signal } : {}) }),
  );
  return {
    directory,
    pool,
    trash,
    used,
    traffic,
    nodes,
    store: nodes('n1'),
    /** The path of a file in a volume. */
    fileOf: (volume: string, name: string) => join(pool.mount, 'volumes', volume, name),
    async stop() {
      server.close().closeAllConnections();
      if (existsSync(join(pool.mount, 'volumes'))) {
        execFileSync('umount', ['--lazy', pool.mount]);
        const loops = execFileSync('losetup', ['-j', join(directory, 'volumes/pool.img'), '-n', '-O', 'NAME']);
        for (const device of loops.toString().split('\n').filter(Boolean)) execFileSync('losetup', ['-d', device]);
      }
      await rm(directory, { recursive: true, force: true });
    },
  };
}

export type Machine = Awaited<ReturnType<typeof startMachine>>;
