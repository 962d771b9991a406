/**
 * Gives each Protection its state and a {@link Protector}, cleans up after those that are gone, and accepts what linked
 * clusters offer.
 */
import { ServiceGroup, type Service } from '../../../base/lifecycle.js';
import { errorText } from '../../../base/log.js';
import type { Stored } from '../../../api/object.js';
import { withCondition } from '../../../api/conditions.js';
import { isNotFound } from '../../../api/errors.js';
import { FENCING_NAMESPACE, stateLeaseName } from '../../../api/federation/fencing.js';
import {
  PROTECTION_FINALIZER,
  PROTECTIONS,
  roleOf,
  STANDBY_READY,
  type Protection,
  type ProtectionCondition,
} from '../../../api/federation/protection.js';
import { LEASES } from '../../../api/resource.js';
import type { Lease } from '../../../api/types/coordination-v1.js';
import { Controller, type ReconcileResult } from '../../../client/controller.js';
import { createEventRecorder } from '../../../client/event-recorder.js';
import { Informer, type Lister } from '../../../client/informer.js';
import { install } from '../definitions.js';
import { CALL_TIMEOUT_MS } from '../lease/lease-calls.js';
import { PermitIssuer } from '../lease/permit-issuer.js';
import { findLease, registerKey, registerLeaseName } from '../lease/register-store.js';
import type { Links } from '../links/link.js';
import type { FederationEnvironment } from '../part.js';
import { accept } from './acceptance.js';
import { REPORT_MS } from './contacts.js';
import type { ProtectedData } from './data.js';
import { PROTECTION_DEFINITION } from './definition.js';
import { endingsController, recordEnding } from './endings.js';
import { Exporter, find } from './exporter.js';
import { OFFERS_METHOD, parseOffers } from './messages.js';
import { ProtectionMetrics } from './metrics.js';
import { deleteBundles } from './objects/bundle.js';
import { sweep } from './objects/sweep.js';
import { Protector } from './protector.js';
import { confirmMajority, STATE_OF, stateIn, writeState, type State } from './state.js';

/** The first state of a protection, or why it cannot begin. */
function firstState({ metadata, spec }: Stored<Protection>, links: Links, nowMs: number): State | string {
  const { name, uid } = metadata;
  const { peer, witness, mode, copyOf } = spec;
  const link = links.get(peer);
  if (link?.kind !== 'cluster') return `there is no link to a cluster named ${peer}`;
  const common = { uid, mode, peerId: link.clusterId, epoch: 1, sinceMs: nowMs };
  if (copyOf)
    return { ...common, id: copyOf.uid, witnessId: copyOf.witnessId, phase: 'Dormant', fenced: mode === 'Exclusive' };
  if (!link.offered.includes(name)) return `the namespace is not shared: run "skein link share ${peer} ${name}"`;
  const witnessId = witness === undefined ? undefined : links.get(witness)?.clusterId;
  if (witness !== undefined && witnessId === undefined) return `there is no link named ${witness}`;
  return { ...common, id: uid, witnessId, phase: 'Active' };
}

export function protectionController(environment: FederationEnvironment, data: ProtectedData): Service {
  const { client, links, log } = environment;
  const protections = new Informer(environment, PROTECTIONS);
  const states = new Informer(environment, LEASES, { namespace: FENCING_NAMESPACE, labelSelector: STATE_OF });
  const protectors = new Map<string, Protector>();
  const issuer = new PermitIssuer(environment, (namespace, isHeld) =>
    protectors.get(namespace)?.contacts.permit(isHeld),
  );
  const metrics = new ProtectionMetrics(environment.metrics);
  const onPhase = phaseReporter(environment, metrics);
  const controller = new Controller(environment, {
    name: 'protection',
    waitFor: [protections, states],
    reconcile,
    workers: 4,
  });
  const installer = definitionInstaller(environment);
  const acceptor = new Controller(environment, {
    name: 'protection-offers',
    waitFor: [protections],
    reconcile: (name, signal) => acceptOffers(environment, protections, name, signal),
    workers: 4,
  });

  const queue = ({ metadata }: Stored<Protection>) => controller.queue.add(metadata.name);
  const queueState = ({ metadata }: Lease) => controller.queue.add(metadata.labels?.[STATE_OF] ?? '');
  protections.addHandler({ onUpsert: queue, onDelete: queue });
  states.addHandler({
    onUpsert: (lease, previous) => (previous ? undefined : queueState(lease)),
    onDelete: queueState,
  });
  const onLinks = () => {
    for (const { name } of links.list()) acceptor.queue.add(name);
    protections.list().forEach(queue);
  };

  async function reconcile(namespace: string): Promise<ReconcileResult | void> {
    const cached = protections.get('', namespace);
    const running = protectors.get(namespace);
    if (
      cached &&
      running?.state.uid === cached.metadata.uid &&
      states.get(FENCING_NAMESPACE, stateLeaseName(namespace))
    ) {
      if (running) running.protection = cached;
      return metrics.show(cached);
    }
    await running?.stop();
    protectors.delete(namespace);
    metrics.hide(namespace);
    const lease = await findLease(client, stateLeaseName(namespace));
    const protection = await find(client, PROTECTIONS, namespace);
    if (lease && stateIn(lease).uid !== protection?.metadata.uid) return cleanUp(environment, data, namespace, lease);
    if (!protection) return;
    if (!lease) return begin(environment, protection);
    const protector = new Protector({ environment, data, issuer, onPhase }, protection, lease);
    protectors.set(namespace, protector);
    protector.start();
    metrics.show(protection);
  }

  let unsubscribe: () => void = () => undefined;
  const runners: Service = {
    name: 'protectors',
    start() {
      installer.queue.add('');
      unsubscribe = links.onChange(onLinks);
      onLinks();
      return Promise.resolve();
    },
    async stop() {
      unsubscribe();
      await Promise.all([...protectors.values()].map((one) => one.stop()));
      for (const namespace of protectors.keys()) metrics.hide(namespace);
    },
  };
  const services = [
    protections,
    states,
    runners,
    issuer,
    installer,
    controller,
    acceptor,
    endingsController(environment),
  ];
  return new ServiceGroup('protection', services, log);
}

async function begin({ client, clock, links }: FederationEnvironment, protection: Stored<Protection>): Promise<void> {
  const { name, finalizers = [], deletionTimestamp, resourceVersion } = protection.metadata;
  const others = finalizers.filter((one) => one !== PROTECTION_FINALIZER);
  const wanted = deletionTimestamp ? others : [...others, PROTECTION_FINALIZER];
  if (wanted.length !== finalizers.length) {
    await client.patch(PROTECTIONS, '', name, 'merge', { metadata: { resourceVersion, finalizers: wanted } });
    return;
  }
  if (deletionTimestamp) return;
  const state = firstState(protection, links, clock.nowMs());
  if (typeof state !== 'string') {
    await writeState(client, name, state);
    return;
  }
  const condition = { type: STANDBY_READY, status: 'False', reason: 'Invalid', message: state } as const;
  const conditions = withCondition<ProtectionCondition>(protection.status?.conditions, condition, clock.nowMs());
  await client.updateStatus(PROTECTIONS, { ...protection, status: { conditions } });
}

/** The state is removed last, so that an interrupted cleanup is resumed. */
async function cleanUp(
  { client, links }: FederationEnvironment,
  data: ProtectedData,
  namespace: string,
  lease: Lease,
): Promise<ReconcileResult | void> {
  const state = stateIn(lease);
  const { id, peerId, witnessId, phase, epoch, ended } = state;
  await confirmMajority(client);
  if (witnessId !== undefined && roleOf(phase) === 'Home')
    await recordEnding(client, { namespace, id, peerId, witnessId, epoch, isAgreed: ended === true });
  // The other cluster is the home, so what is left here must not start when the fence is lifted.
  if (phase === 'Demoting' && state.fenced) {
    const saved = state.complete ? await new Exporter(client, namespace).load(state) : undefined;
    if (saved && (await sweep(client, namespace, saved.objects)) !== undefined) return { requeueAfterMs: 1_000 };
  }
  // Nobody grants permits any more, and the rest may take longer than they last.
  if (state.fenced) await writeState(client, namespace, { ...state, fenced: undefined }, lease);
  if ((await data.release(namespace)) !== undefined) return { requeueAfterMs: 1_000 };
  // In these phases the stored objects may be the only ones.
  if (phase === 'Active' || phase === 'Dormant')
    await deleteBundles(client, namespace, (name) => !name.includes('.kept.'));
  for (const name of [registerLeaseName(registerKey(id, links.clusterId, peerId)), stateLeaseName(namespace)]) {
    await client.delete(LEASES, FENCING_NAMESPACE, name).catch((error: unknown) => {
      if (!isNotFound(error)) throw error;
    });
  }
}

async function acceptOffers(
  { client, links, log }: FederationEnvironment,
  protections: Lister<Protection>,
  name: string,
  signal: AbortSignal,
): Promise<ReconcileResult> {
  const link = links.get(name);
  const isOpen = (namespace: string) => !protections.get('', namespace);
  if (link?.kind !== 'cluster' || link.accepted.length === 0) return {};
  try {
    const asks = link.isConnected() && link.accepted.some(isOpen);
    const offers = asks
      ? parseOffers(await link.request(OFFERS_METHOD, {}, { timeoutMs: CALL_TIMEOUT_MS, signal }))
      : [];
    for (const offer of offers) if (isOpen(offer.namespace)) await accept(client, link, offer);
  } catch (error) {
    log.debug('cannot accept the protections of a link', { link: name, error: errorText(error) });
  }
  return { requeueAfterMs: REPORT_MS };
}

const definitionInstaller = (environment: FederationEnvironment) =>
  new Controller(environment, {
    name: 'protection-definition',
    waitFor: [],
    reconcile: () => install(environment.client, [PROTECTION_DEFINITION]),
  });

/** Reports each change of a phase in the log, as an Event and in the metrics. */
function phaseReporter(environment: FederationEnvironment, metrics: ProtectionMetrics) {
  const { log } = environment;
  const events = createEventRecorder(environment, { component: 'protection' });
  return (protection: Stored<Protection>, { phase, epoch }: State, reason: string): void => {
    const namespace = protection.metadata.name;
    const isUnplanned = ['FailedOver', 'Forced', 'Superseded'].includes(reason);
    log[isUnplanned ? 'warn' : 'info']('a protected namespace changed its phase', { namespace, phase, epoch, reason });
    events.event(protection, isUnplanned ? 'Warning' : 'Normal', reason, `${phase} in epoch ${epoch}`);
    metrics.changed(namespace, reason);
  };
}
