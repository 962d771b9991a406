/**
 * The volumes that this node serves over NFS: each from the first request for it until no client has been connected for
 * a while.
 */
import { mkdir, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { pipeline, type Readable } from 'node:stream';
import type { Clock } from '../../base/clock.js';
import { errorText } from '../../base/log.js';
import type { Command } from '../../platform/host/command.js';
import { KeyedMutex } from '../../base/keyed-mutex.js';
import { checkVolumeName } from '../pool/volume-pool.js';
import { exportedVolumes, exportsDirectory } from '../replicated/volume-users.js';
import { NodeCallError, type Call, type NodeHandlers } from '../../client/node-calls/calls.js';
import { NfsConnections, type NfsClient } from './connections.js';
import { Ganesha } from './ganesha.js';

export interface NfsExportsDeps {
  readonly clock: Clock;
  readonly command: Command;
  /** Whether a client may keep its connections, which are authorized only when they are made. */
  readonly isWelcome: (client: NfsClient) => boolean;
  /** Whether this node shuts down. Its servers then wait for no client to come back. */
  readonly isShuttingDown?: () => boolean;
  /** Why this node does not serve the volume; undefined if it may. */
  readonly refusal: (volume: string) => Promise<string | undefined>;
  /** Resolves when this node has the volume's files and may write to them. */
  readonly open: (volume: string) => Promise<{ readonly path: string; readonly term: number }>;
}

interface Served {
  readonly server: Ganesha;
  readonly connections: NfsConnections;
  usedMs: number;
}

/** Longer than a client's agent takes to restart. */
const IDLE_MS = 120_000;
const SHUTDOWN_IDLE_MS = 2_000;

const refuse = (error: unknown) => Promise.reject(new NodeCallError(409, errorText(error)));

export class NfsExports {
  private readonly served = new Map<string, Served>();
  private readonly turns = new KeyedMutex();

  constructor(
    private readonly deps: NfsExportsDeps,
    private readonly dataDir: string,
  ) {}

  readonly handlers: NodeHandlers = {
    'nfs.prepare': ({ volume }) => this.prepare(volume).then(({ term }) => ({ term }), refuse),
    'nfs.connect': ({ volume }, call) => this.connect(volume, call).catch(refuse),
  };

  get isServing(): boolean {
    return this.served.size > 0;
  }

  private async prepare(volume: string): Promise<{ served: Served; term: string }> {
    const { served, term } = await this.turns.take(volume, () => this.serve(volume));
    return { served, term: String(term) };
  }

  /** Either side may end a connection at any time, and the client then makes another. */
  private async connect(volume: string, { caller, data }: Call): Promise<{ term: string; content: Readable }> {
    const { served, term } = await this.prepare(volume);
    const connection = { client: { user: caller.user ?? '', worker: caller.worker }, close: () => void data.destroy() };
    const forget = () => served.connections.delete(connection);
    served.connections.add(connection);
    try {
      const socket = (await served.server.connect()).once('close', forget);
      return { term, content: pipeline(data, socket, () => socket.destroy()) };
    } catch (error) {
      forget();
      throw error;
    }
  }

  /** Stops the servers that are unused or may not run here, including those of an earlier agent. */
  async sweep(): Promise<void> {
    const nowMs = this.deps.clock.monotonicMs();
    for (const volume of await exportedVolumes(this.dataDir)) {
      const served = this.servedOf(volume);
      served.connections.closeWhere(({ client }) => !this.deps.isWelcome(client));
      if (served.connections.size > 0) served.usedMs = nowMs;
      const idleMs = this.deps.isShuttingDown?.() ? SHUTDOWN_IDLE_MS : IDLE_MS;
      if (nowMs - served.usedMs >= idleMs || (await this.deps.refusal(volume)) !== undefined) await this.remove(volume);
    }
  }

  remove(volume: string): Promise<void> {
    return this.turns.take(volume, async () => {
      await this.servedOf(volume).server.stop();
      this.served.delete(volume);
      await rm(this.directoryOf(volume), { recursive: true, force: true });
    });
  }

  private async serve(volume: string): Promise<{ served: Served; term: number }> {
    const refusal = await this.deps.refusal(volume);
    if (refusal !== undefined) throw new Error(refusal);
    const served = this.servedOf(volume);
    served.usedMs = this.deps.clock.monotonicMs();
    // The directory keeps the write lease here, as a pod's does.
    await mkdir(this.directoryOf(volume), { recursive: true, mode: 0o700 });
    const { path, term } = await this.deps.open(volume);
    await served.server.serve(path, term);
    return { served, term };
  }

  private servedOf(volume: string): Served {
    const served = this.served.get(volume) ?? {
      server: new Ganesha(this.deps, volume, this.directoryOf(volume)),
      connections: new NfsConnections(),
      usedMs: this.deps.clock.monotonicMs(),
    };
    this.served.set(volume, served);
    return served;
  }

  private directoryOf(volume: string): string {
    checkVolumeName(volume);
    return join(exportsDirectory(this.dataDir), volume);
  }
}
