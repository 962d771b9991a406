/**
 * The controller's side of fencing (see `api/federation/fencing.ts`): answers the nodes' requests, and reports what
 * they acknowledged.
 */
import type { Service } from '../../../base/lifecycle.js';
import { errorText } from '../../../base/log.js';
import type { Stored } from '../../../api/object.js';
import { FENCING_NAMESPACE, PERMIT_ANSWER, permitLeaseName, PERMITS } from '../../../api/federation/fencing.js';
import { LEASES, NODES } from '../../../api/resource.js';
import type { Lease } from '../../../api/types/coordination-v1.js';
import { Informer, type InformerDeps } from '../../../client/informer.js';
import { answerOf, requestOf, type PermitAnswer } from './permit-messages.js';

const SELECTION = { namespace: FENCING_NAMESPACE, labelSelector: PERMITS };

/**
 * Milliseconds from now, `UNLIMITED`, or undefined for no permit. `isHeld`: the node has one, so the cluster has not
 * been down since.
 */
export type Grant = (namespace: string, isHeld: boolean) => number | undefined;

export class PermitIssuer implements Service {
  readonly name = 'permit-issuer';
  private readonly leases: Informer<Lease>;

  constructor(
    private readonly deps: InformerDeps,
    private readonly grant: Grant,
  ) {
    this.leases = new Informer(deps, LEASES, SELECTION);
  }

  start(): Promise<void> {
    this.leases.addHandler({ onUpsert: (lease, previous) => void this.answer(lease, previous) });
    return this.leases.start();
  }

  stop(): Promise<void> {
    return this.leases.stop();
  }

  /** Returns the nodes that have not confirmed that they enforce the state Lease with this uid. */
  async unenforcing(uid: string): Promise<string[]> {
    await this.leases.synced;
    const enforces = (node: string) =>
      requestOf(this.leases.get(FENCING_NAMESPACE, permitLeaseName(node)))?.known.includes(uid);
    return (await this.nodes()).filter((node) => !enforces(node));
  }

  /** Nodes that may have a permit for the namespace. Ask only after the last one was granted. */
  async holders(namespace: string): Promise<string[]> {
    const { items } = await this.deps.client.list(LEASES, SELECTION);
    const wanting = items.filter((lease) => requestOf(lease)?.wants.includes(namespace));
    return wanting.map(({ spec }) => spec?.holderIdentity ?? '');
  }

  async nodes(): Promise<string[]> {
    const { items } = await this.deps.client.list(NODES, { resourceVersion: '0' });
    return items.map(({ metadata }) => metadata.name);
  }

  private async answer(lease: Stored<Lease>, previous: Lease | undefined): Promise<void> {
    const request = requestOf(lease);
    if (!request || request.wants.length === 0 || answerOf(lease)?.nonce === request.nonce) return;
    // A request that was there before this controller may be from before a power failure.
    const isNew = previous !== undefined && requestOf(previous)?.nonce !== request.nonce;
    const permits = request.wants.flatMap((namespace) => {
      const leftMs = this.grant(namespace, isNew && request.holds.includes(namespace));
      return leftMs === undefined ? [] : [[namespace, Math.floor(leftMs)] as const];
    });
    const answer: PermitAnswer = { nonce: request.nonce, permits };
    const patch = { metadata: { annotations: { [PERMIT_ANSWER]: JSON.stringify(answer) } } };
    try {
      await this.deps.client.patch(LEASES, FENCING_NAMESPACE, lease.metadata.name, 'merge', patch);
    } catch (error) {
      this.deps.log.debug('cannot answer a request for permits', {
        lease: lease.metadata.name,
        error: errorText(error),
      });
    }
  }
}
