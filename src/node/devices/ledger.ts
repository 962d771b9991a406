/**
 * Which pod has which devices, in one file that outlives the agent and the machine's boot. A saved change survives a
 * power cut.
 */
import { open, readFile } from 'node:fs/promises';
import { renameForGood } from '../../base/directories.js';
import { isRecord } from '../../base/is-record.js';
import { errorText, type Logger } from '../../base/log.js';
import type { Grant } from './source.js';
import { Turns } from './turns.js';

/** The devices of one extended resource that one container has. */
export interface Allocation {
  readonly pod: string;
  readonly container: string;
  readonly resource: string;
  readonly ids: readonly string[];
  /** A plugin's answer, and the boot in which it was given. */
  readonly answer?: { readonly grant: Grant; readonly bootId: string };
}

export interface ClaimedDevice {
  readonly driver: string;
  readonly pool: string;
  readonly device: string;
  /** The claim's request, without its subrequest. */
  readonly request: string;
  /** Others may have it too: it is shared, or held for administration. */
  readonly isShared: boolean;
}

export interface PreparedDevice {
  readonly driver: string;
  readonly pool: string;
  readonly device: string;
  /** Empty: for all requests of the claim. */
  readonly requests: readonly string[];
  readonly cdi: readonly string[];
}

/** A ResourceClaim that drivers were asked to prepare. It is written before they are asked. */
export interface HeldClaim {
  readonly uid: string;
  readonly namespace: string;
  readonly name: string;
  readonly pods: readonly string[];
  readonly devices: readonly ClaimedDevice[];
  readonly prepared?: { readonly devices: readonly PreparedDevice[]; readonly bootId: string } | undefined;
}

export interface OfferedResource {
  readonly name: string;
  readonly isPlugin: boolean;
  readonly capacity: number;
  readonly allocatable: number;
}

export class Ledger {
  allocations: readonly Allocation[] = [];
  claims: readonly HeldClaim[] = [];
  /** This agent's resources as reported in the Node's status, so that the next agent can withdraw them. */
  resources: readonly OfferedResource[] = [];
  /** DRA drivers whose ResourceSlices may exist. */
  drivers: readonly string[] = [];
  private readonly writes = new Turns();
  private written = this.text();

  constructor(
    private readonly path: string,
    private readonly log: Logger,
  ) {}

  /** A file that cannot be read is reported and counts as empty: the node's other pods must run. */
  async load(): Promise<void> {
    try {
      const stored: unknown = JSON.parse(await readFile(this.path, 'utf8'));
      const list = <T>(key: string, isSound: (entry: Partial<T>) => boolean): T[] => {
        const value = isRecord(stored) ? stored[key] : undefined;
        if (!Array.isArray(value) || !(value as Partial<T>[]).every(isSound)) throw new Error(`bad list of ${key}`);
        return value as T[];
      };
      this.allocations = list<Allocation>('allocations', ({ ids }) => Array.isArray(ids));
      this.claims = list<HeldClaim>('claims', ({ pods, devices }) => Array.isArray(pods) && Array.isArray(devices));
      this.resources = list<OfferedResource>('resources', ({ name }) => typeof name === 'string');
      this.drivers = list<string>('drivers', (name) => typeof name === 'string');
      this.written = this.text();
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code === 'ENOENT') return;
      this.log.error('cannot read which pods have devices; restart the pods that have some', {
        file: this.path,
        error: errorText(error),
      });
    }
  }

  /** Resolves when the present state is on the disk. */
  save(): Promise<void> {
    return this.writes.run('', async () => {
      const text = this.text();
      if (text === this.written) return;
      const draft = `${this.path}.new`;
      const file = await open(draft, 'w', 0o600);
      try {
        await file.writeFile(text);
        await file.sync();
      } finally {
        await file.close();
      }
      await renameForGood(draft, this.path);
      this.written = text;
    });
  }

  private text(): string {
    const { allocations, claims, resources, drivers } = this;
    return JSON.stringify({ allocations, claims, resources, drivers });
  }
}
