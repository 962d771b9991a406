/**
 * What `skein upgrade` asks of this peer: to take an archive, from the caller or from another peer, and to restart with
 * it.
 */
import { createHash } from 'node:crypto';
import { createReadStream, createWriteStream, existsSync, rmSync } from 'node:fs';
import { mkdir, open, rename, rm } from 'node:fs/promises';
import { join } from 'node:path';
import type { Readable } from 'node:stream';
import { pipeline } from 'node:stream/promises';
import { badRequest, conflict, tooLarge } from '../api/errors.js';
import { rollbackRefusal } from '../api/previous-release.js';
import { systemCommand, type Command } from '../platform/host/command.js';
import { HOME } from '../installation/layout.js';
import { OWN_ROOT, pack, shipsNode, sumOf } from '../installation/program.js';
import { stageArchive, switchTo, upgradeState, type UpgradeState } from '../installation/upgrade.js';
import { NodeCallError, type NodeCalls, type NodeHandlers } from '../client/node-calls/calls.js';
import { errorText } from '../base/log.js';

export const MAX_ARCHIVE_BYTES = 256 * 2 ** 20;
const HASH = /^[0-9a-f]{64}$/;

const archivePath = (hash: string) => join(HOME, 'archives', `${hash}.tar.gz`);

export interface UpgradesDeps {
  readonly calls: Pick<NodeCalls, 'call'>;
  readonly command?: Command;
  readonly isFullPeer: (node: string) => boolean;
  /** The format in which this peer's store writes. */
  readonly level?: () => number;
}

export interface UpgradeOrder {
  /** SHA-256 of the archive. */
  readonly hash: string;
  /** Name of a peer that has the archive; else it is the body. */
  readonly from: string | undefined;
}

interface PackedProgram {
  readonly content: Readable;
  readonly sha256?: string | undefined;
}

export class Upgrades {
  private isBusy = false;

  constructor(private readonly deps: UpgradesDeps) {}

  state(): Promise<UpgradeState> {
    return upgradeState();
  }

  /** Resolves with the build's name when the service is about to restart with it, or runs it already. */
  async take(body: Readable, { hash, from }: UpgradeOrder): Promise<{ readonly build: string }> {
    if (!HASH.test(hash)) throw badRequest('sha256 must be the SHA-256 of the archive');
    const { build: present, onTrial } = await upgradeState();
    const about = { group: 'skein.dev', resource: 'upgrades' };
    if (present === undefined) {
      throw conflict(
        about,
        hash.slice(0, 8),
        'this agent is not a service made by `skein install`: upgrade this machine by hand',
      );
    }
    if (this.isBusy || onTrial) throw conflict(about, hash.slice(0, 8), 'another upgrade of this peer is under way');
    this.isBusy = true;
    try {
      const command = this.deps.command ?? systemCommand;
      const file = archivePath(hash);
      if (!existsSync(file)) await this.save(from === undefined ? body : await this.fetch(from, hash), hash, file);
      const build = await stageArchive(command, file).catch(async (error: Error) => {
        await rm(file, { force: true });
        throw badRequest(error.message);
      });
      const refusal = rollbackRefusal(build.slice(0, build.lastIndexOf('-')), this.deps.level?.() ?? 0);
      if (refusal !== undefined) throw badRequest(refusal);
      await switchTo(command, build);
      return { build };
    } finally {
      this.isBusy = false;
    }
  }

  /** An archive of the program that a full peer runs. It will run as root with the cluster's keys. */
  async programOf(node: string): Promise<PackedProgram> {
    if (!this.deps.isFullPeer(node)) throw badRequest(`${node} is not a full peer, so its program is not trusted`);
    try {
      return await this.deps.calls.call(node, 'releases.pack', {});
    } catch (error) {
      throw badRequest(errorText(error));
    }
  }

  private async save(source: Readable, hash: string, file: string): Promise<void> {
    // Only the newest archive is kept, for the peers that upgrade after this one.
    await rm(join(HOME, 'archives'), { recursive: true, force: true });
    await mkdir(join(HOME, 'archives'), { mode: 0o700, recursive: true });
    const sum = createHash('sha256');
    let size = 0;
    await pipeline(
      source,
      async function* (parts: AsyncIterable<Buffer>) {
        for await (const part of parts) {
          size += part.length;
          if (size > MAX_ARCHIVE_BYTES) throw tooLarge(MAX_ARCHIVE_BYTES);
          sum.update(part);
          yield part;
        }
      },
      createWriteStream(`${file}.part`),
    );
    if (sum.digest('hex') !== hash) throw badRequest('the archive did not arrive whole: try again');
    await rename(`${file}.part`, file);
  }

  private async fetch(peer: string, sha256: string): Promise<Readable> {
    try {
      return (await this.deps.calls.call(peer, 'releases.read', { sha256 })).content;
    } catch (error) {
      if (error instanceof NodeCallError) throw badRequest(`the peer ${peer} does not have the archive any more`);
      throw badRequest(`cannot fetch the archive from ${peer}: ${errorText(error)}`);
    }
  }
}

/** For a witness, which calls no node and so takes an archive only from its caller. */
export const ownUpgrades = new Upgrades({
  calls: { call: () => Promise.reject(new Error('a witness calls no node')) },
  isFullPeer: () => false,
});

/** Machines that are installed at the same time share one archive. */
let packing: { users: number; readonly sum: Promise<string> } | undefined;

/** The archive's file is gone when the result closes. */
async function packOwnProgram(): Promise<PackedProgram> {
  const file = join(HOME, 'program.tar.gz');
  if (!shipsNode(OWN_ROOT)) throw new NodeCallError(404, 'it uses the Node.js of its machine');
  packing ??= { users: 0, sum: pack(systemCommand, OWN_ROOT, true, file).then(() => sumOf(file)) };
  const shared = packing;
  shared.users++;
  try {
    return { sha256: await shared.sum, content: (await open(file)).createReadStream() };
  } finally {
    if (--shared.users === 0) {
      packing = undefined;
      rmSync(file, { force: true });
    }
  }
}

/** Gives other nodes the archive that this one has, or its program. */
export const releaseHandlers: NodeHandlers = {
  'releases.pack': packOwnProgram,
  'releases.read': ({ sha256 }) =>
    existsSync(archivePath(sha256))
      ? Promise.resolve({ content: createReadStream(archivePath(sha256)) })
      : Promise.reject(new NodeCallError(404, 'no such archive')),
};
