/** Whether a machine has an identity. Apart from the rest, which needs a library for certificates. */
import { access } from 'node:fs/promises';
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

/** Whether the data directory belongs to a cluster, as a full peer's or a witness's. */
export const hasJoined = (dataDir: string): boolean =>
  existsSync(join(dataDir, 'pki', SUMMARY_FILE)) || existsSync(join(dataDir, WITNESS_FILE));
