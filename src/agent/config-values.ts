/**
 * What the agent's thread needs of the configuration at run time. Apart from the schema, so that the thread does not
 * load zod.
 */
import { join } from 'node:path';

export const DEFAULT_DATA_DIR = '/var/lib/skein';

/** Whether pods are containers with addresses of their own. */
export const runsPods = ({ runtime }: { readonly runtime: string }): boolean =>
  runtime === 'docker' || runtime === 'containerd' || runtime === 'cri';

/** Agents with a data directory of their own (several on one machine, tests) keep their logs apart. */
export const logDirectoryOf = ({
  logDirectory,
  dataDir,
}: {
  readonly logDirectory?: string | undefined;
  readonly dataDir: string;
}): string => logDirectory ?? (dataDir === DEFAULT_DATA_DIR ? '/var/log' : join(dataDir, 'log'));

export type MachinePorts = Readonly<Record<'apiPort' | 'p2pPort' | 'kubeletPort' | 'readOnlyPort', number>>;

const SSH_PORT = 22;

/** TCP ports that no Service or Gateway may take from the machines, so that users are not locked out. */
export const machinePorts = ({ apiPort, p2pPort, kubeletPort, readOnlyPort }: MachinePorts): ReadonlySet<number> =>
  new Set([SSH_PORT, apiPort, p2pPort, kubeletPort, readOnlyPort]);
