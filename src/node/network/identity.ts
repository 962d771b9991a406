/** The node's pod CIDR and address, remembered on disk so that a machine that boots alone connects its pods again. */
import { readFile, rename, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { errorText, type Logger } from '../../base/log.js';
import type { Ipv6Network } from './model.js';

export interface Identity {
  readonly podCIDR: string;
  readonly address: string;
  readonly ipv6?: Ipv6Network;
}

const FILE = 'pod-cidr.json';

export async function saveIdentity(stateDir: string, identity: Identity): Promise<void> {
  const file = join(stateDir, FILE);
  await writeFile(`${file}.new`, JSON.stringify(identity));
  await rename(`${file}.new`, file);
}

export async function loadIdentity(stateDir: string, log: Logger): Promise<Identity | undefined> {
  try {
    const { podCIDR, address, ipv6 } = JSON.parse(await readFile(join(stateDir, FILE), 'utf8')) as Partial<Identity>;
    return podCIDR && address ? { podCIDR, address, ...(ipv6 ? { ipv6 } : {}) } : undefined;
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== 'ENOENT') {
      log.warn('the saved pod CIDR is unreadable and is ignored', { error: errorText(error) });
    }
    return undefined;
  }
}
