/**
 * Restores the memory settings that systemd takes from containers. At each `daemon-reload`, and when a container is
 * resized, systemd writes a scope's cgroup files again from its own properties. runc tells it neither that a container
 * with a memory limit has no swap, nor that its processes are killed together.
 *
 * The properties are no way out: `OOMPolicy` cannot be set on a running scope or before systemd 253, and only some
 * engines pass properties on. So the settings are missing for a few seconds, and for as long as the agent is stopped.
 */
import { constants, existsSync } from 'node:fs';
import { readdir, readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import type { Cancel, Clock } from '../../base/clock.js';
import { fallBackOn, ifMissing } from '../../base/expected-errors.js';
import type { Service } from '../../base/lifecycle.js';
import { errorText, type Logger } from '../../base/log.js';

const CHECK_MS = 5_000;
/** A reload affects all scopes, so a check reads only this many, in turn, unless one of them has lost a setting. */
const SAMPLE = 8;
/** The scope of a container, as Docker, skein, containerd's CRI plugin and CRI-O name it. */
const CONTAINER_SCOPE = /^(?:docker|skein|cri-containerd|crio)-[0-9a-f]+\.scope$/;

/** The container has ended, or the kernel has no such setting. */
const unlessGone = fallBackOn(['ENOENT', 'ENODEV'], undefined);

const read = async (scope: string, file: string) =>
  (await readFile(join(scope, file), 'utf8').catch(unlessGone))?.trim();

const write = (scope: string, file: string, value: string) =>
  writeFile(join(scope, file), value, { flag: constants.O_WRONLY | constants.O_TRUNC }).catch(unlessGone);

/** Returns whether the scope had lost a setting. */
async function restore(scope: string): Promise<boolean> {
  const killsSingly = (await read(scope, 'memory.oom.group')) === '0';
  const swaps = (await read(scope, 'memory.swap.max')) === 'max' && (await read(scope, 'memory.max')) !== 'max';
  if (killsSingly) await write(scope, 'memory.oom.group', '1');
  if (swaps) await write(scope, 'memory.swap.max', '0');
  return killsSingly || swaps;
}

async function scopesIn(slice: string): Promise<string[]> {
  const scopes: string[] = [];
  for (const name of await readdir(slice).catch(ifMissing([]))) {
    if (CONTAINER_SCOPE.test(name)) scopes.push(join(slice, name));
    else if (name.startsWith('kubepods-pod')) scopes.push(...(await scopesIn(join(slice, name))));
  }
  return scopes;
}

export class ScopeMemory implements Service {
  readonly name = 'scope-memory';
  private unchecked: string[] = [];
  private checking: Promise<void> | undefined;
  private lastFailure: string | undefined;
  private cancel: Cancel | undefined;

  constructor(
    private readonly deps: { readonly clock: Clock; readonly log: Logger },
    private readonly cgroups = '/sys/fs/cgroup',
  ) {}

  /** Does nothing on cgroup v1, where systemd leaves the swap limit alone and there is no group kill. */
  start(): Promise<void> {
    if (existsSync(join(this.cgroups, 'cgroup.controllers'))) {
      this.cancel = this.deps.clock.interval(CHECK_MS, () => {
        this.checking ??= this.check()
          .catch((error: unknown) => this.report(errorText(error)))
          .finally(() => (this.checking = undefined));
      });
    }
    return Promise.resolve();
  }

  async stop(): Promise<void> {
    this.cancel?.();
    await this.checking;
  }

  private async check(): Promise<void> {
    const all = () => scopesIn(join(this.cgroups, 'kubepods.slice'));
    if (this.unchecked.length === 0) this.unchecked = await all();
    const lost = await Promise.all(this.unchecked.splice(0, SAMPLE).map(restore));
    if (lost.includes(true)) for (const scope of await all()) await restore(scope);
  }

  private report(error: string): void {
    if (error !== this.lastFailure) this.deps.log.warn("failed to restore containers' memory settings", { error });
    this.lastFailure = error;
  }
}
