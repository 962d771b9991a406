/**
 * The program by which containerd makes containers: `runc`, or `crun`, which takes half as much CPU time and refuses
 * some machines.
 */
import { createHash } from 'node:crypto';
import { errorText, type Logger } from '../../../base/log.js';
import { jsonAny, messages, METHODS, type Any } from './api.js';
import { alreadyExists, isAway, type ContainerdClient } from './client.js';
import type { Host } from './specification.js';
import { discardTask } from './tasks.js';

const RUNTIME = 'io.containerd.runc.v2';
const OPTIONS = 'containerd.runc.v1.Options';
export const SPEC_TYPE = 'types.containerd.io/opencontainers/runtime-spec/1/Spec';
const FAST = 'crun';

export class OciProgram {
  private found: Promise<string | undefined> | undefined;

  constructor(
    private readonly deps: { readonly client: Pick<ContainerdClient, 'call'>; readonly log: Logger },
    private readonly wanted: string | undefined,
    /** Sets the agents of one containerd apart. */
    private readonly scope: string,
  ) {}

  /** Resolves when no trial is under way. */
  async settled(): Promise<void> {
    await this.found;
  }

  /**
   * Returns the runtime setting for containerd. `trial` describes a test container that may be created to choose it.
   */
  async runtime(
    { bySystemd: systemdCgroup, crunIsConfined }: Pick<Host, 'bySystemd' | 'crunIsConfined'>,
    trial: (id: string) => object,
  ): Promise<object> {
    // Under no_new_privs, crun's own AppArmor profile is stacked on the container's, whose processes then cannot signal
    // each other.
    const automatic = () => (crunIsConfined ? Promise.resolve(undefined) : this.choose(systemdCgroup, trial));
    this.found ??= this.wanted === 'auto' ? automatic() : Promise.resolve(this.wanted);
    return runtimeOf(await this.found, systemdCgroup);
  }

  /** Removes the container of a trial, also one that an agent has left that was killed meanwhile. */
  async removeTrial(): Promise<void> {
    const { client } = this.deps;
    await discardTask(client, this.trialId).catch(() => undefined);
    await client.call(METHODS.deleteContainer, { id: this.trialId }).catch(() => undefined);
  }

  private get trialId(): string {
    return createHash('sha256').update(`trial of ${this.scope}`).digest('hex');
  }

  private async choose(systemdCgroup: boolean, trial: (id: string) => object): Promise<string | undefined> {
    const { client, log } = this.deps;
    const id = this.trialId;
    let isAnswer = true;
    try {
      const container = { id, runtime: runtimeOf(FAST, systemdCgroup), spec: jsonAny(SPEC_TYPE, trial(id)) };
      await client.call(METHODS.createContainer, { container }).catch(async (error: unknown) => {
        if (!alreadyExists(error)) throw error;
        await this.removeTrial();
        await client.call(METHODS.createContainer, { container });
      });
      await client.call(METHODS.createTask, { containerId: id });
      return FAST;
    } catch (error) {
      isAnswer = !isAway(error);
      log.debug('crun is not usable, using runc', { crun: errorText(error) });
      return undefined;
    } finally {
      await this.removeTrial();
      // An unavailable containerd proves nothing about crun, so the next container probes again.
      if (!isAnswer) this.found = undefined;
    }
  }
}

/** The same runtime for a container in a user namespace: the pipes of its commands belong to the namespace's root. */
export function withPipeOwner(runtime: { readonly options?: Any }, id: number | undefined): object {
  if (id === undefined || runtime.options?.typeUrl !== OPTIONS) return runtime;
  // Protocol buffers that are concatenated are merged.
  const value = Buffer.concat([runtime.options.value, messages.encode('RuncOptions', { ioUid: id, ioGid: id })]);
  return { ...runtime, options: { typeUrl: OPTIONS, value } };
}

export function runtimeOf(
  program: string | undefined,
  systemdCgroup: boolean,
): { readonly name: string; readonly options: Any } {
  const options = { ...(program === undefined ? {} : { binaryName: program }), systemdCgroup };
  return { name: RUNTIME, options: { typeUrl: OPTIONS, value: messages.encode('RuncOptions', options) } };
}
