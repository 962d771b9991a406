/** The leases that a witness keeps for linked clusters: one small file each, on disk before it answers. */
import { open, readdir, readFile, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { makeDirectories, renameForGood, syncDirectory } from '../../../base/directories.js';
import type { Service } from '../../../base/lifecycle.js';
import type { Links } from '../links/link.js';
import { LEASE_METHOD, parseLeaseRequest } from './lease-calls.js';
import { MAX_REGISTERS, registerKey, tooManyRegisters, type RegisterStore } from './register-store.js';
import { applyOperation, parseRegister, type Operation, type Outcome, type Register } from './register.js';

const SUFFIX = '.json';

interface Entry {
  readonly creator: string;
  readonly register: Register;
}

export class FileRegisters implements RegisterStore {
  private readonly entries = new Map<string, Entry>();
  private last: Promise<unknown> = Promise.resolve();

  constructor(private readonly directory: string) {}

  /** Rejects if a file is damaged: starting without it could give a lease to two clusters. */
  async load(): Promise<void> {
    await makeDirectories(this.directory, 0o700);
    for (const name of await readdir(this.directory)) {
      if (!name.endsWith(SUFFIX)) continue;
      const path = join(this.directory, name);
      const entry = parseEntry(await readFile(path, 'utf8'));
      if (!entry) throw new Error(`the lease in ${path} is damaged: delete the file while its home cluster is running`);
      this.entries.set(name.slice(0, -SUFFIX.length), entry);
    }
  }

  apply(key: string, caller: string, operation: Operation): Promise<Outcome> {
    const result = this.last.then(() => this.applyNow(key, caller, operation));
    this.last = result.catch(() => undefined);
    return result;
  }

  private async applyNow(key: string, caller: string, operation: Operation): Promise<Outcome> {
    const present = this.entries.get(key);
    const outcome = applyOperation(present?.register, caller, operation);
    if (!outcome.accepted) return outcome;
    const path = join(this.directory, key + SUFFIX);
    if (!outcome.register) {
      await rm(path, { force: true });
      await syncDirectory(this.directory);
      this.entries.delete(key);
      return outcome;
    }
    if (!present && [...this.entries.values()].filter(({ creator }) => creator === caller).length >= MAX_REGISTERS) {
      throw tooManyRegisters();
    }
    const entry = { creator: present?.creator ?? caller, register: outcome.register };
    const file = await open(`${path}.new`, 'w', 0o600);
    try {
      await file.writeFile(JSON.stringify(entry));
      await file.sync();
    } finally {
      await file.close();
    }
    await renameForGood(`${path}.new`, path);
    this.entries.set(key, entry);
    return outcome;
  }
}

function parseEntry(text: string): Entry | undefined {
  try {
    const stored = JSON.parse(text) as Record<string, unknown>;
    const register = parseRegister(stored['register']);
    return register && { creator: String(stored['creator']), register };
  } catch {
    return undefined;
  }
}

/** Keeping leases is all that a witness is for, so every linked cluster may use it. */
export function answerLeases(links: Links, store: RegisterStore): () => void {
  return links.onRequest(LEASE_METHOD, ({ link }, body) => {
    const { id, peer, operation } = parseLeaseRequest(body);
    return store.apply(registerKey(id, link.clusterId, peer), link.clusterId, operation);
  });
}

export function serveLeases({ links, directory }: { readonly links: Links; readonly directory: string }): Service {
  let unregister: () => void = () => undefined;
  return {
    name: 'leases',
    async start() {
      const store = new FileRegisters(directory);
      await store.load();
      unregister = answerLeases(links, store);
    },
    stop: () => Promise.resolve(unregister()),
  };
}
