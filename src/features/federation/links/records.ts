/** How links and their tokens are stored. Stored values are input like any other: what cannot be read is ignored. */
import type { Service } from '../../../base/lifecycle.js';
import { isRecord } from '../../../base/is-record.js';
import { grantsIn, isAddress, isLabel, MAX_LINKS, parseDescription, type Description } from './description.js';
import type { Grants } from './link.js';

/** JSON values by key: Secrets in a cluster, files at a witness. */
export interface RecordStore extends Service {
  /** Returns the cached records, which may lag behind a write. */
  cached(): ReadonlyMap<string, unknown>;
  onChange(listener: () => void): void;
  /** Includes every write that has finished. */
  read(): Promise<ReadonlyMap<string, unknown>>;
  /** False when the key exists. */
  create(key: string, value: object): Promise<boolean>;
  /** Atomic. False when the key does not exist. */
  update(key: string, change: (value: unknown) => object): Promise<boolean>;
  /** Among concurrent calls, only one returns true. */
  delete(key: string): Promise<boolean>;
}

export interface LinkRecord extends Grants {
  readonly name: string;
  /** The address at which the link was made. It may be one that the other cluster does not know itself by. */
  readonly address?: string | undefined;
  readonly remote: Description;
  /** The other cluster reported that it has removed the link. */
  readonly unlinked?: true | undefined;
}

export const linkKey = (name: string) => `link-${name}`;
export const TOKEN_PREFIX = 'token-';

export function parseLinkRecord(value: unknown): LinkRecord | undefined {
  if (!isRecord(value)) return undefined;
  const { name, address } = value;
  const remote = parseDescription(value['remote']);
  if (!remote || !isLabel(name)) return undefined;
  const mark = value['unlinked'] === true ? { unlinked: true as const } : {};
  return { name, ...(isAddress(address) ? { address } : {}), ...grantsIn(value), remote, ...mark };
}

/** Ordered by name. Of two links to one cluster, which a merge can leave, the first counts. */
export function linksIn(records: ReadonlyMap<string, unknown>): LinkRecord[] {
  const byCluster = new Map<string, LinkRecord>();
  for (const key of [...records.keys()].sort()) {
    const link = parseLinkRecord(records.get(key));
    if (link && key === linkKey(link.name) && !byCluster.has(link.remote.clusterId)) {
      byCluster.set(link.remote.clusterId, link);
    }
  }
  return [...byCluster.values()].slice(0, MAX_LINKS);
}

export function parseStored(text: string): unknown {
  try {
    return JSON.parse(text);
  } catch {
    return undefined;
  }
}
