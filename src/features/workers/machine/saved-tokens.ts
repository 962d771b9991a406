/**
 * The last service account tokens of this node's pods. Their volumes are in memory, and a worker cannot sign new ones:
 * after a reboot with no peer in reach a pod starts with the saved token, which the kubelet replaces as soon as it can.
 */
import { ApiError } from '../../../api/errors.js';
import type { TokenRequest } from '../../../api/types/authentication-v1.js';
import type { Service } from '../../../base/lifecycle.js';
import { errorText } from '../../../base/log.js';
import { Controller, type ControllerDeps } from '../../../client/controller.js';
import { readIfPresent, writePrivate } from './files.js';

export interface SavedTokensDeps extends ControllerDeps {
  /** The uids of this node's pods. */
  readonly pods: () => ReadonlySet<string>;
}

const KEY = 'save';

export class SavedTokens implements Service {
  readonly name = 'saved-tokens';
  /** Tokens, keyed by the pod's uid, a space, and the audiences. */
  private tokens = new Map<string, string>();
  private readonly controller: Controller;

  constructor(
    private readonly deps: SavedTokensDeps,
    private readonly path: string,
  ) {
    this.controller = new Controller(deps, { name: this.name, waitFor: [], reconcile: () => this.save() });
  }

  async start(): Promise<void> {
    try {
      this.tokens = new Map(JSON.parse((await readIfPresent(this.path)) ?? '[]') as [string, string][]);
    } catch (error) {
      this.deps.log.warn('the saved service account tokens are unreadable', { error: errorText(error) });
    }
    await this.controller.start();
  }

  stop(): Promise<void> {
    return this.controller.stop();
  }

  /** The answer of `ask`, or the saved one if that fails for want of a peer. */
  async request(body: unknown, ask: () => Promise<unknown>): Promise<unknown> {
    const { spec } = body as TokenRequest;
    const key = `${spec?.boundObjectRef?.uid} ${JSON.stringify(spec?.audiences)}`;
    try {
      const answer = await ask();
      this.tokens.set(key, (answer as TokenRequest).status?.token ?? '');
      this.controller.queue.add(KEY);
      return answer;
    } catch (error) {
      const token = this.tokens.get(key);
      if (!token || !(error instanceof ApiError) || error.code < 500) throw error;
      return { status: { token } };
    }
  }

  private async save(): Promise<void> {
    const pods = this.deps.pods();
    for (const key of this.tokens.keys()) if (!pods.has(key.slice(0, key.indexOf(' ')))) this.tokens.delete(key);
    await writePrivate(this.path, [JSON.stringify([...this.tokens])]);
  }
}
