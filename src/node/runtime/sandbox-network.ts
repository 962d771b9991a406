/**
 * The addresses of sandboxes. `PodNetwork.attach` is idempotent, so nothing is stored: a runtime that starts again
 * attaches what runs once more and learns the addresses from the answer. One attach at a time per sandbox.
 *
 * Where the pod's container holds its namespaces itself, the network outlives it here until the next one is connected:
 * who calls the pod meanwhile is refused, and need not wait in vain.
 */
import { open, type FileHandle } from 'node:fs/promises';
import type { PodNetwork } from './runtime.js';

export class SandboxNetwork {
  private readonly addresses = new Map<string, readonly string[]>();
  private readonly attaching = new Map<string, Promise<readonly string[]>>();

  private readonly held = new Map<string, { readonly pid: number; readonly namespace: FileHandle | undefined }>();

  constructor(private readonly network: PodNetwork | undefined) {}

  get managed(): boolean {
    return this.network !== undefined;
  }

  /** The addresses of a sandbox that was attached; undefined otherwise. */
  of(sandboxId: string): readonly string[] | undefined {
    return this.addresses.get(sandboxId);
  }

  async attach(sandboxId: string, pid: number): Promise<readonly string[]> {
    const network = this.network;
    if (!network) return [];
    const known = this.addresses.get(sandboxId) ?? this.attaching.get(sandboxId);
    if (known) return known;
    const pending = network.attach(sandboxId, pid).then((ips) => {
      this.addresses.set(sandboxId, ips);
      return ips;
    });
    this.attaching.set(sandboxId, pending);
    try {
      return await pending;
    } finally {
      this.attaching.delete(sandboxId);
    }
  }

  /** The addresses of a sandbox that is to have a process later. */
  async reserve(sandboxId: string): Promise<readonly string[]> {
    const ips = (await this.network?.reserve(sandboxId)) ?? [];
    this.addresses.set(sandboxId, ips);
    return ips;
  }

  /** The replaced sandbox keeps showing its addresses until it is detached, so that no listing connects it again. */
  async handOver(replaced: string | undefined, sandboxId: string): Promise<void> {
    if (replaced !== undefined) await this.network?.handOver(replaced, sandboxId);
  }

  /** Connects the process that has the sandbox's network from now on. */
  async connect(sandboxId: string, pid: number): Promise<void> {
    const before = this.held.get(sandboxId);
    if (!this.network || before?.pid === pid) return;
    this.addresses.set(sandboxId, await this.network.attach(sandboxId, pid));
    const namespace = await open(`/proc/${pid}/ns/net`).catch(() => undefined);
    this.held.set(sandboxId, { pid, namespace });
    await before?.namespace?.close();
  }

  /** Lets go of networks that nothing runs in; those of running containers stay. */
  async close(): Promise<void> {
    const held = [...this.held.values()];
    this.held.clear();
    await Promise.all(held.flatMap(({ namespace }) => namespace?.close() ?? []));
  }

  async detach(sandboxId: string): Promise<void> {
    await this.attaching.get(sandboxId)?.catch(() => undefined);
    this.addresses.delete(sandboxId);
    const held = this.held.get(sandboxId);
    this.held.delete(sandboxId);
    await held?.namespace?.close();
    await this.network?.detach(sandboxId);
  }
}
