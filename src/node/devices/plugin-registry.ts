/**
 * Device plugins and DRA drivers that put a socket into `plugins_registry`. CSI drivers there are left to
 * `src/volumes`.
 */
import { readdir, stat } from 'node:fs/promises';
import { join } from 'node:path';
import type { Clock } from '../../base/clock.js';
import { errorText, type Logger } from '../../base/log.js';
import { METHODS } from './protocol.js';
import { call } from './rpc.js';

export interface PluginInfo {
  readonly type: string;
  readonly name: string;
  readonly endpoint: string;
  readonly versions: readonly string[];
}

export interface PluginHandler {
  /** Throws why the plugin is refused. */
  register(info: PluginInfo): Promise<void> | void;
  /** False once the plugin has to register again. */
  isRegistered(info: PluginInfo): boolean;
  /** Called when the plugin's socket is gone. */
  unregister?(info: PluginInfo): void;
}

const CALL_MS = 10_000;
const RETRY_MS = 5_000;
const MAX_SOCKETS = 256;

interface Known {
  /** A socket recreated is another plugin. */
  readonly identity: string;
  info?: PluginInfo | undefined;
  asking?: Promise<void> | undefined;
  againMs: number;
  problem?: string;
}

export class PluginRegistry {
  private readonly sockets = new Map<string, Known>();
  private readonly abort = new AbortController();

  constructor(
    private readonly deps: { readonly clock: Clock; readonly log: Logger },
    private readonly directory: string,
    /** The handlers by plugin type. */
    private readonly handlers: ReadonlyMap<string, PluginHandler>,
  ) {}

  /** Asks new sockets in the background: one that hangs holds up no other. Calls must not overlap. */
  async look(): Promise<void> {
    const present = new Map<string, string>();
    for (const name of (await readdir(this.directory).catch(() => [])).slice(0, MAX_SOCKETS)) {
      const found = name.startsWith('.') ? undefined : await stat(join(this.directory, name)).catch(() => undefined);
      if (found?.isSocket()) present.set(join(this.directory, name), `${found.ino} ${found.ctimeMs}`);
    }
    for (const [path, { identity, info, asking }] of this.sockets) {
      if (present.get(path) === identity || asking) continue;
      this.sockets.delete(path);
      if (info) this.handlers.get(info.type)?.unregister?.(info);
    }
    for (const [path, identity] of present) {
      const known = this.sockets.get(path) ?? { identity, againMs: 0 };
      this.sockets.set(path, known);
      if (known.info && (this.handlers.get(known.info.type)?.isRegistered(known.info) ?? true)) continue;
      if (known.asking || this.deps.clock.monotonicMs() < known.againMs || this.abort.signal.aborted) continue;
      known.asking = this.ask(path, known).finally(() => (known.asking = undefined));
    }
  }

  async stop(): Promise<void> {
    this.abort.abort();
    for (const { asking } of this.sockets.values()) await asking;
  }

  private async ask(path: string, known: Known): Promise<void> {
    const { clock, log } = this.deps;
    const options = { clock, timeoutMs: CALL_MS, signal: this.abort.signal };
    known.againMs = clock.monotonicMs() + RETRY_MS;
    try {
      const answer = await call<PluginInfo>(path, METHODS.getInfo, {}, options);
      const info = { ...answer, endpoint: answer.endpoint || path };
      const handler = this.handlers.get(info.type);
      try {
        await handler?.register(info);
      } catch (error) {
        await call(path, METHODS.notify, { registered: false, error: errorText(error) }, options);
        throw error;
      }
      known.info = info;
      if (handler) await call(path, METHODS.notify, { registered: true }, options);
    } catch (error) {
      const problem = errorText(error);
      if (problem === known.problem || options.signal.aborted) return;
      known.problem = problem;
      log.warn('a plugin was not registered; trying again', { socket: path, error: problem });
    }
  }
}
