/**
 * Tells the third site that a protection has ended, for as long as that takes. A home that was unprotected by force
 * runs without a lease, so a register that is still armed would let a returning standby start the namespace too.
 *
 * Each pending message is a Lease of its own: it survives restarts, and does not keep the namespace from being
 * protected again.
 */
import { isRecord } from '../../../base/is-record.js';
import { ServiceGroup, type Service } from '../../../base/lifecycle.js';
import { errorText } from '../../../base/log.js';
import { isAlreadyExists, isForbidden, isNotFound } from '../../../api/errors.js';
import { ENDING, FENCING_NAMESPACE } from '../../../api/federation/fencing.js';
import { LEASES } from '../../../api/resource.js';
import type { Lease } from '../../../api/types/coordination-v1.js';
import type { Client } from '../../../client/client.js';
import { Controller, type ReconcileResult } from '../../../client/controller.js';
import { createEventRecorder } from '../../../client/event-recorder.js';
import { Informer } from '../../../client/informer.js';
import { callRegister, isName } from '../lease/lease-calls.js';
import { shortHash } from '../lease/register-store.js';
import { isEpoch, type Operation } from '../lease/register.js';
import type { Link } from '../links/link.js';
import type { FederationEnvironment } from '../part.js';

/** Far less than the standby needs to take a register that it has just found again. */
const RETRY_MS = 2_000;
/** A message is dropped when the link to its third site has been gone for this long. */
const UNLINKED_MS = 3_600_000;

export interface Ending {
  readonly namespace: string;
  readonly id: string;
  readonly peerId: string;
  readonly witnessId: string;
  readonly epoch: number;
  /** The standby has dropped its copy, so the register is not needed any more. */
  readonly isAgreed: boolean;
}

export async function recordEnding(client: Client, ending: Ending): Promise<void> {
  const metadata = {
    namespace: FENCING_NAMESPACE,
    name: `register-ending-${shortHash(ending.id, String(ending.epoch))}`,
    labels: { [ENDING]: ending.namespace },
    annotations: { [ENDING]: JSON.stringify(ending) },
  };
  await client.create(LEASES, { metadata, spec: {} }).catch((error: unknown) => {
    if (!isAlreadyExists(error)) throw error;
  });
}

function endingIn({ metadata }: Lease): Ending {
  const value: unknown = JSON.parse(metadata.annotations?.[ENDING] ?? 'null');
  const { namespace, id, peerId, witnessId, epoch, isAgreed } = isRecord(value)
    ? value
    : ({} as Record<string, unknown>);
  if (!isName(namespace) || !isName(id) || !isName(peerId) || !isName(witnessId) || !isEpoch(epoch))
    throw new Error(`the Lease ${metadata.name} is malformed`);
  return { namespace, id, peerId, witnessId, epoch, isAgreed: isAgreed === true };
}

/**
 * Without an agreement the home advances the register to the next epoch, which disarms it. Unlike another renewal, that
 * also refuses the renewals that are still in flight, and those of a former home. Rejects if it must be retried.
 */
async function deliver(third: Link, ending: Ending): Promise<'delivered' | 'too late'> {
  const { namespace, id, peerId, epoch } = ending;
  const call = async (operation: Operation) =>
    (await callRegister(third, { namespace, id, peer: peerId, operation })).register;
  if (ending.isAgreed) {
    await call({ type: 'remove' }).catch((error: unknown) => {
      if (!isForbidden(error)) throw error;
    });
    return 'delivered';
  }
  let register = await call({ type: 'read' });
  if ((register?.epoch ?? 0) <= epoch)
    register = await call({ type: 'take', epoch: epoch + 1, version: register?.version ?? 0 });
  if (!register || register.epoch <= epoch) throw new Error('the register has changed meanwhile');
  return register.holder === peerId ? 'too late' : 'delivered';
}

export function endingsController(environment: FederationEnvironment): Service {
  const { client, clock, links, log } = environment;
  const leases = new Informer(environment, LEASES, { namespace: FENCING_NAMESPACE, labelSelector: ENDING });
  const events = createEventRecorder(environment, { component: 'protection' });
  const controller = new Controller(environment, {
    name: 'protection-endings',
    waitFor: [leases],
    reconcile,
    workers: 4,
  });
  /** By Lease name: when its link last existed, and the last failure that was logged. */
  const attempts = new Map<string, { linkedMs: number; failure?: string }>();
  leases.addHandler({
    onUpsert: ({ metadata }) => controller.queue.add(metadata.name),
    onDelete: ({ metadata }) => attempts.delete(metadata.name),
  });

  async function reconcile(name: string): Promise<ReconcileResult | void> {
    const lease = leases.get(FENCING_NAMESPACE, name);
    if (!lease) return;
    const ending = endingIn(lease);
    const { namespace } = ending;
    const attempt = attempts.get(name) ?? { linkedMs: clock.monotonicMs() };
    attempts.set(name, attempt);
    const third = links.list().find(({ clusterId, isUnlinked }) => clusterId === ending.witnessId && !isUnlinked);
    if (!third && clock.monotonicMs() - attempt.linkedMs < UNLINKED_MS) return { requeueAfterMs: RETRY_MS };
    try {
      attempt.linkedMs = clock.monotonicMs();
      if (third && (await deliver(third, ending)) === 'too late') {
        const message = `namespace ${namespace} was unprotected by force, but the other cluster has taken it over: it may run in both`;
        log.error(message, { namespace });
        events.event(lease, 'Warning', 'RunsInBothClusters', message);
      }
    } catch (error) {
      const failure = errorText(error);
      if (failure !== attempt.failure)
        log.warn('the third site does not know yet that a protection has ended', { namespace, error: failure });
      attempt.failure = failure;
      return { requeueAfterMs: RETRY_MS };
    }
    await client.delete(LEASES, FENCING_NAMESPACE, name).catch((error: unknown) => {
      if (!isNotFound(error)) throw error;
    });
  }

  return new ServiceGroup('protection-endings', [leases, controller], log);
}
