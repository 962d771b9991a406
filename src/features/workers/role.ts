/**
 * Whether this machine starts as a peer or as a worker, and the change between the two.
 *
 * A change is prepared by the running agent, which saves a join token for this node and ends. The next start joins with
 * it, so the cluster has the last word, and a machine whose change was interrupted starts in a role that works.
 */
import { existsSync } from 'node:fs';
import { readdir, readFile, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { errorText } from '../../base/log.js';
import { hasIdentity, nodeOf, WITNESS_FILE, WORKER_FILE } from '../../security/ca/has-identity.js';
import { JoinError, parseToken, type JoinErrorCode } from '../../security/ca/token.js';
import type { WorkerJoinSettings } from './machine/enrol.js';

const PROMOTION_FILE = 'promotion';
const DEMOTION_FILE = 'demotion';
/** The directories and files that only a peer may have, damaged stores that were set aside included. */
const PEER_FILE = /^(?:pki|store|founder|removed|registry|peers\.json|restored\.json|admin\.kubeconfig)(?:$|[.-])/;

/** The agent ends in order to start in another role. */
export class RoleChange extends Error {
  constructor(role: 'peer' | 'worker') {
    super(`this machine becomes a ${role} at the agent's next start; a service restarts by itself`);
  }
}

const save = (path: string, token: string) => writeFile(path, token, { mode: 0o600, flush: true });
const read = (path: string) => (existsSync(path) ? readFile(path, 'utf8') : Promise.resolve(undefined));

export const preparePromotion = (dataDir: string, token: string): Promise<void> =>
  save(join(dataDir, PROMOTION_FILE), token);

export const prepareDemotion = (dataDir: string, token: string): Promise<void> =>
  save(join(dataDir, DEMOTION_FILE), token);

export const isBeingDemoted = (dataDir: string): boolean => existsSync(join(dataDir, DEMOTION_FILE));

/**
 * Whether a demoted peer keeps its token for its next start after its join has failed in that way. A refusal is not
 * final: the peer that answered may not know of the token or of the removal yet.
 */
export const retriesDemotion = (code: JoinErrorCode): boolean => code !== 'expired-token' && code !== 'malformed-token';

/** The result is valid once the agent has started. */
export const isWorker = (dataDir: string): boolean => existsSync(join(dataDir, WORKER_FILE));

function isWorkerToken(text: string | undefined): boolean {
  try {
    return text !== undefined && parseToken(text, 0).worker === true;
  } catch {
    // The code that joins with the token reports what is wrong with it.
    return false;
  }
}

export interface RoleSettings extends WorkerJoinSettings {
  readonly witness: boolean;
}

export interface Role<Config> {
  readonly isWorker: boolean;
  readonly config: Config;
}

/** A worker has joined when this resolves. */
export async function takeRole<Config extends RoleSettings>(
  config: Config,
  warn: (text: string) => void,
): Promise<Role<Config>> {
  const { dataDir } = config;
  const isEnrolled = () => isWorker(dataDir);
  const enrol = async (token: string) => (await import('./machine/enrol.js')).enrolWorker(config, token);
  if (config.witness) {
    if (isEnrolled() || isWorkerToken(config.join)) throw new Error('a worker cannot be a witness: remove --witness');
    return { isWorker: false, config };
  }

  const demotion = await read(join(dataDir, DEMOTION_FILE));
  if (demotion !== undefined) {
    try {
      if (!isEnrolled()) await enrol(demotion);
      for (const name of await readdir(dataDir)) {
        if (PEER_FILE.test(name)) await rm(join(dataDir, name), { recursive: true, force: true });
      }
      await rm(join(dataDir, DEMOTION_FILE));
    } catch (error) {
      if (!(error instanceof JoinError)) throw error;
      warn(`this machine stays a peer: ${error.message}`);
      if (!retriesDemotion(error.code)) await rm(join(dataDir, DEMOTION_FILE));
    }
  }

  // Promotion is attempted once: if it fails, the next start is as a worker again.
  const promotion = await read(join(dataDir, PROMOTION_FILE));
  await rm(join(dataDir, PROMOTION_FILE), { force: true });
  if (promotion !== undefined) {
    return { isWorker: false, config: { ...config, name: (await nodeOf(dataDir)) ?? config.name, join: promotion } };
  }
  if (await hasIdentity(dataDir)) return { isWorker: false, config };

  const token = isWorkerToken(config.join) ? config.join : undefined;
  if (!isEnrolled()) {
    // A peer would found a new cluster on the witness's store.
    if (config.join === undefined && existsSync(join(dataDir, WITNESS_FILE)))
      return { isWorker: false, config: { ...config, witness: true } };
    if (token !== undefined) await enrol(token);
    return { isWorker: token !== undefined, config };
  }
  if (token === undefined && config.join !== undefined)
    warn('this machine stays a worker: to make it a peer, run `skein peer promote` on one');
  if (token !== undefined && (await isNewToken(dataDir, token))) {
    await enrol(token).catch((error: unknown) => warn(`cannot join again with this token: ${errorText(error)}`));
  }
  return { isWorker: true, config };
}

async function isNewToken(dataDir: string, text: string): Promise<boolean> {
  const { id, secret } = parseToken(text, 0);
  const { loadWorkerIdentity } = await import('./machine/identity.js');
  return secret !== '' && id !== (await loadWorkerIdentity(dataDir))?.tokenId;
}
