/**
 * Saves the mirror, so that a worker that boots with no peer in reach starts its pods, with their Secrets, Services and
 * policies.
 */
import { createReadStream, existsSync } from 'node:fs';
import { rm } from 'node:fs/promises';
import { join } from 'node:path';
import { groupResourceOf, LEASES, NETWORKPOLICIES } from '../../../api/resource.js';
import type { Layer } from '../../../api/workers/protocol.js';
import { stringifyJson } from '../../../base/json.js';
import type { Service } from '../../../base/lifecycle.js';
import { errorText } from '../../../base/log.js';
import { Controller, type ControllerDeps } from '../../../client/controller.js';
import { jsonLines } from '../../../client/json-lines.js';
import { writePrivate } from './files.js';
import type { Mirror, Put } from './mirror.js';

/** How long a change may wait. The shared objects are many and change often. */
const DELAY_MS: Readonly<Record<Layer, number>> = { own: 200, shared: 15_000 };
/** A pod is never on disk before its policies are. */
const LAYERS = ['shared', 'own'] as const;
const MAX_LINE_BYTES = 16 * 2 ** 20;
const PIECE_LENGTH = 64 * 1024;
const KEY = 'save';

/**
 * What restricts pods is saved at once: policies, and the shared Leases that fence a namespace. Own Leases are renewed
 * all the time.
 */
function delayOf(layer: Layer, resource: string): number {
  if (resource === groupResourceOf(LEASES)) return layer === 'shared' ? 0 : DELAY_MS.shared;
  return resource === groupResourceOf(NETWORKPOLICIES) ? 0 : DELAY_MS[layer];
}

function* piecesOf(puts: readonly Put[]): Generator<string> {
  let piece = '';
  for (const put of puts) {
    piece += `${stringifyJson(put)}\n`;
    if (piece.length < PIECE_LENGTH) continue;
    yield piece;
    piece = '';
  }
  yield piece;
}

export class MirrorFiles implements Service {
  readonly name = 'mirror-files';
  private readonly controller: Controller;
  /** When each layer that has changed is to be saved, on the monotonic clock. */
  private readonly dueMs = new Map<Layer, number>();

  constructor(
    private readonly deps: ControllerDeps,
    private readonly mirror: Mirror,
    private readonly directory: string,
  ) {
    this.controller = new Controller(deps, { name: this.name, waitFor: [], reconcile: () => this.save(false) });
  }

  /** False when there is no complete copy on disk. */
  async load(): Promise<boolean> {
    if (!LAYERS.every((layer) => existsSync(this.pathOf(layer)))) return false;
    try {
      for (const layer of LAYERS) {
        for await (const line of jsonLines(createReadStream(this.pathOf(layer)), MAX_LINE_BYTES)) {
          this.mirror.apply(line as Put);
        }
      }
      return true;
    } catch (error) {
      this.deps.log.warn('the saved objects are unreadable: pods start once a peer is reached', {
        error: errorText(error),
      });
      return false;
    }
  }

  start(): Promise<void> {
    const { clock } = this.deps;
    if (!existsSync(this.pathOf('shared'))) this.dueMs.set('shared', 0);
    this.mirror.onChange = (layer, resource) => {
      const delayMs = delayOf(layer, resource);
      this.dueMs.set(layer, Math.min(this.dueMs.get(layer) ?? Infinity, clock.monotonicMs() + delayMs));
      this.controller.queue.addAfter(KEY, delayMs);
    };
    return this.controller.start();
  }

  async stop(): Promise<void> {
    await this.controller.stop();
    await this.save(true);
  }

  /** Must be called after {@link stop}. */
  async remove(): Promise<void> {
    for (const layer of LAYERS.toReversed()) await rm(this.pathOf(layer), { force: true });
  }

  private async save(isLast: boolean) {
    const { clock } = this.deps;
    if (this.mirror.isCatchingUp) return {};
    const due = LAYERS.filter(
      (layer) => (this.dueMs.get(layer) ?? Infinity) <= (isLast ? Number.MAX_VALUE : clock.monotonicMs()),
    );
    const copies = due.map((layer) => [layer, [...this.mirror.puts(layer)]] as const);
    for (const layer of due) this.dueMs.delete(layer);
    try {
      for (const [layer, puts] of copies) await writePrivate(this.pathOf(layer), piecesOf(puts));
    } catch (error) {
      for (const layer of due) this.dueMs.set(layer, 0);
      throw error;
    }
    return this.dueMs.size === 0
      ? {}
      : { requeueAfterMs: Math.max(1, Math.min(...this.dueMs.values()) - clock.monotonicMs()) };
  }

  private pathOf(layer: Layer): string {
    return join(this.directory, `${layer}.jsonl`);
  }
}
