/** A machine with a real btrfs pool, whose copy store is called over HTTP as a peer calls it. */
import { execFileSync } from 'node:child_process';
import { existsSync } from 'node:fs';
import { mkdtemp, rm } from 'node:fs/promises';
import type { IncomingMessage, ServerResponse } from 'node:http';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { systemClock, type Clock } from '../../../src/base/clock.js';
import { silentLogger } from '../../../src/base/log.js';
import { systemRandom } from '../../../src/base/random.js';
import { copyHandlers, copyNodes } from '../../../src/features/federation/volumes/node-transport.js';
import { systemCommand } from '../../../src/platform/host/command.js';
import { unmountBelow } from '../../../src/platform/host/mounts.js';
import { WriterGuard } from '../../../src/platform/host/writer-guard.js';
import { poolWriters } from '../../../src/platform/host/writers.js';
import type { TakeFrozen } from '../../../src/volumes/replicated/snapshots.js';
import { MachinePool } from '../../../src/volumes/pool/machine-pool.js';
import { PoolTrashDisk } from '../../../src/volumes/trash/pool-trash-disk.js';
import { Trash } from '../../../src/volumes/trash/trash.js';
import { clientAt, portOf, serveMethods } from '../../support/node-calls.js';

export const MIB = 2 ** 20;

export async function startMachine(clock: Clock = systemClock) {
  const directory = await mkdtemp(join(tmpdir(), 'skein-linked-'));
  const command = systemCommand;
  const pool = new MachinePool({ command, log: silentLogger }, { root: directory, fileBytes: 512 * MIB });
  /** Volumes that a pod has. */
  const used = new Set<string>();
  const stateOf = (volume: string) => Promise.resolve(used.has(volume) ? ('used' as const) : ('idle' as const));
  const trash = new Trash({ clock, log: silentLogger, disk: new PoolTrashDisk(command, pool) });
  const writers = {
    writersOf: (volume: string) => poolWriters(pool.mount, volume),
    subvolumeOf: (volume: string) => pool.find(volume),
  };
  const guard = new WriterGuard({ ...writers, command, monotonicMs: () => clock.monotonicMs() }, directory);
  const takeFrozen: TakeFrozen = async (parts) => {
    await guard.snapshotFrozen(parts);
  };
  const handlers = copyHandlers({ clock, random: systemRandom, command, pool, trash, stateOf, takeFrozen });
  const traffic = { receivedBytes: 0 };
  const server = await serveMethods(handlers);
  server.prependListener('request', ({ socket }: IncomingMessage, response: ServerResponse) => {
    const before = socket.bytesRead;
    response.once('close', () => (traffic.receivedBytes += socket.bytesRead - before));
  });
  const port = portOf(server);
  const nodes = copyNodes(clientAt(() => port));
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
      await unmountBelow(directory);
      await rm(directory, { recursive: true, force: true });
    },
  };
}

export type Machine = Awaited<ReturnType<typeof startMachine>>;
