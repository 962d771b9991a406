/** Whether a machine has an identity. Apart from the rest, which needs a library for certificates. */
import { access, readFile } from 'node:fs/promises';
import { existsSync } from 'node:fs';
import { join } from 'node:path';

export const SUMMARY_FILE = 'identity.json';

/** True once the data directory holds an identity, whole or not. */
export const hasIdentity = (dataDir: string): Promise<boolean> =>
  access(join(dataDir, 'pki', SUMMARY_FILE)).then(
    () => true,
    () => false,
  );

export const WITNESS_FILE = 'witness.json';

export const WORKER_DIRECTORY = 'worker';
export const WORKER_FILE = join(WORKER_DIRECTORY, SUMMARY_FILE);

/** Whether the data directory belongs to a cluster, as a full peer's, a witness's or a worker's. */
export const hasJoined = (dataDir: string): boolean =>
  [join('pki', SUMMARY_FILE), WITNESS_FILE, WORKER_FILE].some((file) => existsSync(join(dataDir, file)));

/** The name of the node that a data directory belongs to, as a peer's or a worker's. */
export async function nodeOf(dataDir: string): Promise<string | undefined> {
  const path = join(dataDir, (await hasIdentity(dataDir)) ? join('pki', SUMMARY_FILE) : WORKER_FILE);
  try {
    return (JSON.parse(await readFile(path, 'utf8')) as { nodeName?: string }).nodeName;
  } catch {
    return undefined;
  }
}
