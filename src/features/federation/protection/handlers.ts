/**
 * What every peer answers to linked clusters about protections.
 *
 * Only the cluster that a protection names learns its state, and gets objects only while the namespace is offered to
 * it.
 */
import { errorText } from '../../../base/log.js';
import { ApiError, badRequest, serviceUnavailable } from '../../../api/errors.js';
import { FENCING_NAMESPACE, stateLeaseName } from '../../../api/federation/fencing.js';
import { PROTECTIONS, roleOf, type Protection } from '../../../api/federation/protection.js';
import { dns1123Label } from '../../../api/names.js';
import { LEASES } from '../../../api/resource.js';
import { KeyedMutex } from '../../../base/keyed-mutex.js';
import { isName, LEASE_METHOD, parseLeaseRequest } from '../lease/lease-calls.js';
import { findLease, leaseRegisters, registerKey } from '../lease/register-store.js';
import { outranks } from '../lease/register.js';
import type { Link } from '../links/link.js';
import type { FederationEnvironment } from '../part.js';
import { acceptanceRefusal } from './acceptance.js';
import { Exporter, find } from './exporter.js';
import {
  fieldsOf,
  OBJECTS_METHOD,
  OFFERS_METHOD,
  REPORT_METHOD,
  settingsOf,
  type Absence,
  type Offer,
  type Report,
} from './messages.js';
import { requireSendable, type Bundle } from './objects/bundle.js';
import { confirmedState, confirmMajority, STATE_OF, stateIn, type State } from './state.js';

const refusal = (message: string) => new ApiError(403, 'Forbidden', message);

interface Subject {
  readonly namespace: string;
  readonly protection: Protection;
  readonly state: State;
}

function parseSubject(body: unknown): { namespace: string; id: string } {
  const { namespace, id } = fieldsOf(body);
  if (!isName(namespace) || dns1123Label(namespace).length > 0 || !isName(id)) throw badRequest('malformed request');
  return { namespace, id };
}

/**
 * Whether objects that were collected in one state may be sent in the other: in between, none was removed by a move.
 */
const isSameHome = (one: State, other: State) =>
  one.epoch === other.epoch && one.phase === other.phase && one.complete === other.complete;

export class ProtectionHandlers {
  private readonly exporters = new Map<string, Exporter>();
  /** Concurrent calls must not each list a namespace at the same time. */
  private readonly turns = new KeyedMutex();

  constructor(private readonly environment: Pick<FederationEnvironment, 'client' | 'links'>) {}

  /** Returns the function that removes the handlers. */
  register(): () => void {
    const { links } = this.environment;
    const removers = [
      links.onRequest(OFFERS_METHOD, ({ link }) => this.offers(link)),
      links.onRequest(REPORT_METHOD, ({ link }, body) => this.report(link, body)),
      links.onRequest(OBJECTS_METHOD, ({ link }, body) => this.objects(link, body)),
      links.onRequest(LEASE_METHOD, ({ link }, body) => this.lease(link, body)),
    ];
    return () => removers.forEach((remove) => remove());
  }

  /** Frees what is cached of a namespace. */
  forget(namespace: string): void {
    this.exporters.delete(namespace);
  }

  private async offers(link: Link): Promise<Offer[]> {
    const { client } = this.environment;
    const selection = { namespace: FENCING_NAMESPACE, labelSelector: STATE_OF, resourceVersion: '0' };
    const offers: Offer[] = [];
    for (const lease of (await client.list(LEASES, selection)).items) {
      const namespace = lease.metadata.labels?.[STATE_OF] ?? '';
      const { id, mode, witnessId, peerId, phase } = stateIn(lease);
      if (peerId !== link.clusterId || phase !== 'Active' || !link.offered.includes(namespace)) continue;
      const protection = await find(client, PROTECTIONS, namespace);
      const isOriginal = protection?.metadata.uid === id && !protection.metadata.deletionTimestamp;
      if (isOriginal) offers.push({ namespace, id, mode, witnessId });
    }
    return offers;
  }

  private async subject(
    link: Link,
    { namespace, id }: { namespace: string; id: string },
  ): Promise<Subject | undefined> {
    const { client } = this.environment;
    const lease = await findLease(client, stateLeaseName(namespace));
    const state = lease && stateIn(lease);
    if (state?.id !== id || state.peerId !== link.clusterId) return undefined;
    const protection = await find(client, PROTECTIONS, namespace);
    return protection?.metadata.uid === state.uid ? { namespace, protection, state } : undefined;
  }

  private async bundleFor(link: Link, { namespace, protection, state }: Subject): Promise<Bundle> {
    const { client } = this.environment;
    if (!link.offered.includes(namespace)) {
      throw refusal(`the home does not offer the namespace: run "skein link share ${link.name} ${namespace}" there`);
    }
    if (roleOf(state.phase) !== 'Home' || protection.metadata.deletionTimestamp)
      throw refusal('the home sends no more objects');
    const exporter = this.exporters.get(namespace) ?? new Exporter(client, namespace);
    this.exporters.set(namespace, exporter);
    const { bundle } = await this.turns.take(namespace, () => exporter.collect(protection, state));
    requireSendable(bundle);
    return bundle;
  }

  private async absence(link: Link, asked: { namespace: string; id: string }): Promise<Absence> {
    const { client } = this.environment;
    await confirmMajority(client);
    if (await this.subject(link, asked)) throw serviceUnavailable('the protection has just been created');
    const own = await find(client, PROTECTIONS, asked.namespace);
    const why = own?.spec.copyOf?.uid === asked.id ? undefined : await acceptanceRefusal(client, link, asked.namespace);
    return { absent: why ?? 'the other cluster has no copy of this protection yet' };
  }

  private async report(link: Link, body: unknown): Promise<Report | Absence> {
    const asked = parseSubject(body);
    const subject = await this.subject(link, asked);
    if (!subject) return this.absence(link, asked);
    const { namespace, protection, state } = subject;
    const { epoch, phase, released, readiness } = state;
    const { move, copyOf } = protection.spec;
    const details =
      roleOf(phase) === 'Home' ? await this.homeDetails(link, subject) : { digest: state.bundle?.digest, readiness };
    if (roleOf(phase) !== 'Home') this.forget(namespace);
    const confirmed = await confirmedState(this.environment.client, namespace).catch(() => undefined);
    if (confirmed && !isSameHome(state, confirmed)) return this.report(link, body);
    return {
      epoch,
      phase,
      released,
      current: confirmed !== undefined,
      ending: phase === 'Active' && protection.metadata.deletionTimestamp !== undefined,
      request: move?.epoch === epoch && move.to === (phase === 'Dormant' ? 'Here' : 'Peer') ? move.id : undefined,
      settings: copyOf ? undefined : settingsOf(protection.spec),
      ...details,
    };
  }

  private async homeDetails(link: Link, subject: Subject): Promise<Partial<Report>> {
    try {
      const bundle = await this.bundleFor(link, subject);
      return { digest: bundle.digest, claims: subject.state.claims };
    } catch (error) {
      if (!(error instanceof ApiError)) throw error;
      return { problem: errorText(error) };
    }
  }

  private async objects(link: Link, body: unknown): Promise<unknown> {
    const subject = await this.subject(link, parseSubject(body));
    if (!subject) throw refusal('there is no such protection');
    const bundle = await this.bundleFor(link, subject);
    const confirmed = await confirmedState(this.environment.client, subject.namespace);
    if (!isSameHome(subject.state, confirmed)) throw serviceUnavailable('the namespace is moving');
    const parts = bundle.parts();
    return { digest: bundle.digest, parts: parts.length, data: parts[Number(fieldsOf(body)['part'])] };
  }

  /** Handles a lease call as the counterpart of a protection, or as the third site of two other clusters. */
  private async lease(link: Link, body: unknown): Promise<unknown> {
    const { client, links } = this.environment;
    const { id, peer, operation } = parseLeaseRequest(body);
    const asked = parseSubject(body);
    if (peer === links.clusterId) {
      const state = (await this.subject(link, asked))?.state;
      if (state?.witnessId === undefined || operation.type !== 'renew') throw refusal('there is no such protection');
      // A handover changes no register, so this one may still name the former home.
      const own = { holder: links.clusterId, epoch: state.epoch };
      const claim = { holder: link.clusterId, epoch: operation.epoch };
      if (roleOf(state.phase) === 'Home' ? outranks(own, claim) : own.epoch > claim.epoch)
        throw refusal('the namespace has moved on from that epoch');
    } else if (!link.accepted.includes(asked.namespace)) {
      throw refusal(
        `it keeps no lease for this namespace: run "skein link accept ${link.name} ${asked.namespace}" there`,
      );
    }
    return leaseRegisters(client).apply(registerKey(id, link.clusterId, peer), link.clusterId, operation);
  }
}
