/**
 * Sandboxes and their networks. The runtime connects a new one through the CNI plugin, before any container is created
 * in it. Addresses are freed here and not by the plugin, so that a sandbox can be stopped while no agent runs.
 */
import { randomUUID } from 'node:crypto';
import { mkdir, readdir, readFile, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { errorText, type Logger } from '../../../base/log.js';
import type { PodCgroups } from '../pod-cgroups.js';
import { RuntimeError, type CgroupLimits, type Sandbox, type SandboxConfig } from '../runtime.js';
import type { SandboxNetwork } from '../sandbox-network.js';
import { CRI } from './api.js';
import { CALL_TIMEOUT_MS, isUnanswered, unlessGone, type CriClient } from './client.js';
import type { CniPlugin } from './cni.js';
import { replacedIn, type Inventory } from './inventory.js';
import { sandboxRequest, type Machine } from './requests.js';

export interface SandboxesDependencies {
  readonly log: Logger;
  readonly client: CriClient;
  readonly inventory: Inventory;
  readonly network: SandboxNetwork;
  readonly podCgroups: PodCgroups;
}

export class Sandboxes {
  /** Sandboxes from before this agent started that are not yet registered with the pod network. */
  private readonly inherited = new Set<string>();

  constructor(
    private readonly deps: SandboxesDependencies,
    /** The directory of all logs. */
    private readonly logs: string,
  ) {}

  /** Notes what an earlier agent left running, and removes the logs of what is gone. */
  async adopt(): Promise<void> {
    const { inventory } = this.deps;
    const { sandboxes } = await inventory.listing();
    const facts = await Promise.all(sandboxes.map(({ id }) => inventory.sandboxFacts(id)));
    const used = new Set(facts.map((one) => one?.folder));
    await mkdir(this.logs, { recursive: true, mode: 0o700 });
    for (const name of await readdir(this.logs)) if (!used.has(name)) await this.removeLogs(name);
    for (const { id } of sandboxes) this.inherited.add(id);
  }

  /** Lets the pod network know an inherited sandbox's address, which it has lost if the data directory was deleted. */
  async settle({ id, pid, ips: [address] }: Sandbox): Promise<void> {
    if (!this.inherited.has(id) || pid === 0 || address === undefined) return;
    // gVisor moves the address out of the kernel. Its sandbox would look unconnected, and be connected again.
    const local = await readFile(`/proc/${pid}/net/fib_trie`, 'utf8').catch(() => '');
    try {
      if (local.includes(` ${address}\n`) && this.inherited.has(id)) await this.deps.network.attach(id, pid);
      this.inherited.delete(id);
    } catch (error) {
      this.deps.log.debug('a sandbox was not adopted yet', { sandbox: id, error: errorText(error) });
    }
  }

  async run(config: SandboxConfig, machine: Machine, cni: CniPlugin): Promise<Sandbox> {
    const { client, inventory, network, podCgroups, log } = this.deps;
    const folder = randomUUID();
    const request = { config: sandboxRequest({ config, folder }, machine), handler: config.handler };
    const made = new Set<string>();
    const attach = async (id: string, pid: number) => {
      made.add(id);
      await network.handOver(config.replaces, id);
      return network.attach(id, pid);
    };
    try {
      await mkdir(join(this.logs, folder), { recursive: true });
      // The runtime may have to pull its sandbox image first.
      const options = { code: 'ERR_SANDBOX', timeoutMs: 2 * CALL_TIMEOUT_MS } as const;
      const { id } = await cni.expect(config, attach, () => client.call(CRI.runSandbox, request, options));
      made.add(id);
      if (!config.hostNetwork && !network.of(id)) {
        const text = "the runtime used another CNI network than skein's: remove the other files from its CNI directory";
        throw new RuntimeError('ERR_SANDBOX', text);
      }
      const sandbox = (await inventory.sandbox(id))?.value;
      if (sandbox?.state !== 'ready') throw new RuntimeError('ERR_SANDBOX', 'the sandbox ended as soon as it started');
      if (config.limits) await podCgroups.limit(sandbox, config.limits);
      return sandbox;
    } catch (error) {
      for (const id of made) {
        await this.destroy(id).catch((cause: unknown) =>
          log.warn('failed to remove a sandbox that did not start', { sandbox: id, error: errorText(cause) }),
        );
      }
      await this.removeLogs(folder);
      // Each attempt has another id, which would make a new Event of the same failure.
      const text = errorText(error).replaceAll(/ "[0-9a-f]{64}"/g, '');
      throw isUnanswered(error) ? error : new RuntimeError('ERR_SANDBOX', text, { cause: error });
    }
  }

  async update(id: string, limits: CgroupLimits): Promise<void> {
    const sandbox = (await this.deps.inventory.sandbox(id))?.value;
    if (sandbox?.state !== 'ready') throw new RuntimeError('ERR_NOT_FOUND', `sandbox ${id} is not running`);
    await this.deps.podCgroups.limit(sandbox, limits);
  }

  async stop(id: string): Promise<void> {
    this.inherited.delete(id);
    await this.deps.network.detach(id);
    await this.deps.client.call(CRI.stopSandbox, { id }).catch(unlessGone);
  }

  /** A sandbox that still has containers is only stopped: see inventory.ts. */
  async remove(id: string, uid: string | undefined): Promise<void> {
    const containers = uid === undefined ? [] : (await this.deps.inventory.listing(uid)).containers;
    await (containers.some(({ sandboxId }) => sandboxId === id) ? this.stop(id) : this.destroy(id));
    if (uid !== undefined) await this.removeReplaced(uid);
  }

  /** Removes the pod's replaced sandboxes that have no container left. */
  async removeReplaced(uid: string): Promise<void> {
    const listing = await this.deps.inventory.listing(uid);
    for (const { id } of replacedIn(listing))
      if (!listing.containers.some(({ sandboxId }) => sandboxId === id)) await this.destroy(id);
  }

  /** Removes the sandbox and its containers. */
  async destroy(id: string): Promise<void> {
    const { client, inventory, podCgroups } = this.deps;
    await this.stop(id);
    const facts = await inventory.sandboxFacts(id);
    await client.call(CRI.removeSandbox, { id }).catch(unlessGone);
    await podCgroups.remove(id);
    if (facts) await this.removeLogs(facts.folder);
  }

  private removeLogs(folder: string): Promise<void> {
    return rm(join(this.logs, folder), { recursive: true, force: true });
  }
}
