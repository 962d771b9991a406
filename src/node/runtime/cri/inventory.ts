/**
 * This node's sandboxes and containers as the runtime has them. Lists give only states, so each status is fetched once
 * for each state. Not every runtime sends events: {@link Inventory.changedPods} compares two lists, as the kubelet
 * does.
 *
 * Removing a sandbox would remove its exited containers, from which restart counts and results are read. So a sandbox
 * that was replaced stays in the runtime until its last container goes, and is not listed.
 */
import { isRecord } from '../../../base/is-record.js';
import { RuntimeError, type Container, type ProcessUser, type Sandbox } from '../runtime.js';
import { CONTAINER_STATES, CRI, SANDBOX_READY } from './api.js';
import type { ContainerStatus, ListedContainer, ListedSandbox, SandboxStatus } from './api.js';
import { unlessGone, type CriClient } from './client.js';
import { infoReader } from './profile.js';
import { FACTS_ANNOTATION, LABEL, type ContainerFacts, type SandboxFacts } from './requests.js';

interface Known<Value, Facts> {
  /** The protocol's number. */
  readonly state: number;
  readonly value: Value;
  readonly facts: Facts;
}
export type KnownSandbox = Known<Sandbox, SandboxFacts>;
export type KnownContainer = Known<Container, ContainerFacts>;

export interface Listing {
  readonly sandboxes: readonly ListedSandbox[];
  readonly containers: readonly ListedContainer[];
}

export interface Observed {
  readonly sandboxes: readonly Sandbox[];
  readonly containers: readonly Container[];
}

const LIST_TIMEOUT_MS = 30_000;

const millisecondsOf = (nanoseconds: number): number => Math.max(0, Math.floor(nanoseconds / 1e6));
const numberOf = (value: unknown): number => (typeof value === 'number' ? value : 0);

/** Undefined for what no agent made. */
function factsIn<Facts>(annotations: Readonly<Record<string, string>>): Facts | undefined {
  const facts = infoReader(annotations[FACTS_ANNOTATION])();
  return isRecord(facts) ? (facts as Facts) : undefined;
}

function sandboxOf({ status, info }: SandboxStatus): KnownSandbox | undefined {
  const facts = factsIn<SandboxFacts>(status.annotations);
  if (!facts) return undefined;
  const { namespace, name, uid, attempt, hostNetwork, annotations } = facts.config;
  const { id, state, network } = status;
  const ready = state === SANDBOX_READY;
  const ips = ready && !hostNetwork && network ? [network.ip, ...network.additionalIps.map(({ ip }) => ip)] : [];
  const value: Sandbox = {
    namespace,
    name,
    uid,
    id,
    attempt,
    state: ready ? 'ready' : 'notready',
    createdAtMs: millisecondsOf(status.createdAt),
    pid: ready ? numberOf(infoReader(info['info'])('pid')) : 0,
    ips: ips.filter((ip) => ip !== '').toSorted((a, b) => Number(a.includes(':')) - Number(b.includes(':'))),
    hostNetwork,
    annotations,
  };
  return { state, facts, value };
}

function specifiedUser(user: unknown): ProcessUser | undefined {
  if (!isRecord(user)) return undefined;
  const { uid, gid, additionalGids } = user;
  const groups = Array.isArray(additionalGids) ? additionalGids.map(numberOf) : [];
  return { uid: numberOf(uid), gid: numberOf(gid), additionalGids: groups };
}

function containerOf({ status, info }: ContainerStatus): KnownContainer | undefined {
  const facts = factsIn<ContainerFacts>(status.annotations);
  if (!facts) return undefined;
  const { pod, sandboxId, name, attempt, image, imageId, annotations } = facts;
  const { id, exitCode, message } = status;
  const detail = infoReader(info['info']);
  const state = CONTAINER_STATES[status.state] ?? 'unknown';
  const exited = state === 'exited';
  const createdAtMs = millisecondsOf(status.createdAt);
  const reason = status.reason === 'StartError' ? 'ContainerCannotRun' : status.reason;
  const value: Container = {
    id,
    pod,
    sandboxId,
    name,
    attempt,
    state,
    image,
    imageId,
    createdAtMs,
    startedAtMs: millisecondsOf(status.startedAt) || (exited ? createdAtMs : 0),
    finishedAtMs: exited ? millisecondsOf(status.finishedAt) || createdAtMs : 0,
    exitCode,
    reason: exited ? reason || (exitCode === 0 ? 'Completed' : 'Error') : '',
    message,
    pid: state === 'running' ? numberOf(detail('pid')) : 0,
    user: status.user?.linux ?? specifiedUser(detail('runtimeSpec', 'process', 'user')),
    annotations,
  };
  return { state: status.state, facts, value };
}

/** Returns the stopped sandboxes whose pod has a newer one. */
export function replacedIn({ sandboxes }: Listing): ListedSandbox[] {
  const newest = new Map<string, number>();
  for (const { metadata } of sandboxes)
    newest.set(metadata.uid, Math.max(metadata.attempt, newest.get(metadata.uid) ?? 0));
  return sandboxes.filter(
    ({ state, metadata }) => state !== SANDBOX_READY && metadata.attempt !== newest.get(metadata.uid),
  );
}

export class Inventory {
  private readonly sandboxes = new Map<string, KnownSandbox>();
  private readonly containers = new Map<string, KnownContainer>();
  private compared = new Map<string, { readonly uid: string; readonly state: number }>();

  constructor(
    private readonly client: CriClient,
    private readonly scope: string,
  ) {}

  /** Lists the containers of one pod, or of all. */
  async listing(uid?: string, signal?: AbortSignal): Promise<Listing> {
    const filter = { labels: { [LABEL.scope]: this.scope, ...(uid === undefined ? {} : { [LABEL.podUid]: uid }) } };
    const options = { timeoutMs: LIST_TIMEOUT_MS, ...(signal ? { signal } : {}) };
    const [sandboxes, containers] = await Promise.all([
      this.client.call(CRI.listSandboxes, { filter }, options),
      this.client.call(CRI.listContainers, { filter }, options),
    ]);
    return { sandboxes: sandboxes.items, containers: containers.items };
  }

  async observe(uid?: string): Promise<Observed> {
    const listing = await this.listing(uid);
    const replaced = new Set(replacedIn(listing));
    const current = listing.sandboxes.filter((one) => !replaced.has(one));
    const [sandboxes, found] = await Promise.all([
      Promise.all(current.map(({ id, state }) => this.sandbox(id, state))),
      Promise.all(listing.containers.map(({ id, state }) => this.container(id, state))),
    ]);
    const containers = found.flatMap((known) => known?.value ?? []);
    // CRI-O starts no process for a sandbox: any of its containers is in its network namespace.
    const withPid = (sandbox: Sandbox): Sandbox =>
      sandbox.state === 'ready' && sandbox.pid === 0
        ? { ...sandbox, pid: containers.find(({ sandboxId, pid }) => sandboxId === sandbox.id && pid > 0)?.pid ?? 0 }
        : sandbox;
    return { sandboxes: sandboxes.flatMap((known) => (known ? withPid(known.value) : [])), containers };
  }

  /** Asks the runtime unless it was last seen in `state`. Undefined when it is gone. */
  async sandbox(id: string, state?: number): Promise<KnownSandbox | undefined> {
    const known = this.sandboxes.get(id);
    if (known && known.state === state) return known;
    const status = await this.client.call(CRI.sandboxStatus, { id, verbose: true }).catch(unlessGone);
    return remember(this.sandboxes, id, status && sandboxOf(status));
  }

  async container(id: string, state?: number): Promise<KnownContainer | undefined> {
    const known = this.containers.get(id);
    if (known && known.state === state) return known;
    const status = await this.client.call(CRI.containerStatus, { id, verbose: true }).catch(unlessGone);
    return remember(this.containers, id, status && containerOf(status));
  }

  /** Facts never change, so they may be those of one that is gone by now. */
  async sandboxFacts(id: string): Promise<SandboxFacts | undefined> {
    return (this.sandboxes.get(id) ?? (await this.sandbox(id)))?.facts;
  }

  async containerFacts(id: string): Promise<ContainerFacts | undefined> {
    return (this.containers.get(id) ?? (await this.container(id)))?.facts;
  }

  async needSandbox(id: string): Promise<SandboxFacts> {
    return (await this.sandboxFacts(id)) ?? notFound('sandbox', id);
  }

  async needContainer(id: string): Promise<ContainerFacts> {
    return (await this.containerFacts(id)) ?? notFound('container', id);
  }

  /** The uids of the pods in which something differs from the listing of the last call. */
  changedPods({ sandboxes, containers }: Listing): Set<string> {
    const before = this.compared;
    const now = new Map([
      ...sandboxes.map(({ id, state, metadata }) => [id, { uid: metadata.uid, state }] as const),
      ...containers.map(({ id, state, labels }) => [id, { uid: labels[LABEL.podUid] ?? '', state }] as const),
    ]);
    this.compared = now;
    const changed = new Set<string>();
    for (const [id, { uid, state }] of now) if (before.get(id)?.state !== state) changed.add(uid);
    for (const [id, { uid }] of before) if (!now.has(id)) changed.add(uid);
    for (const known of [this.sandboxes, this.containers])
      for (const id of known.keys()) if (!now.has(id)) known.delete(id);
    return changed;
  }
}

function remember<T>(all: Map<string, T>, id: string, known: T | undefined): T | undefined {
  if (known) all.set(id, known);
  else all.delete(id);
  return known;
}

function notFound(kind: string, id: string): never {
  throw new RuntimeError('ERR_NOT_FOUND', `No such ${kind}: ${id}`);
}
