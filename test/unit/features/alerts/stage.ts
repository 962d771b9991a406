/** The real sender on objects that a test sets, with a manual clock and receivers that record what they get. */
import { problemLister } from '../../../../src/cluster/problems.js';
import { requestOf } from '../../../../src/features/alerts/delivery/formats.js';
import type { Transport } from '../../../../src/features/alerts/delivery/transport.js';
import { Sender } from '../../../../src/features/alerts/sender.js';
import type { AlertStore } from '../../../../src/features/alerts/stored.js';
import { receiverSecret } from '../../../../src/api/alerts/receiver.js';
import { formatMaintenance, MAINTENANCE } from '../../../../src/api/skein/maintenance.js';
import type { KubeObject } from '../../../../src/api/object.js';
import {
  CONFIGMAPS,
  EVENTS,
  NODES,
  PODS,
  SECRETS,
  type GroupResource,
  type ResourceRef,
} from '../../../../src/api/resource.js';
import { rfc3339 } from '../../../../src/base/clock.js';
import { silentLogger } from '../../../../src/base/log.js';
import type { Client } from '../../../../src/client/client.js';
import { ManualClock } from '../../../simulator/manual-clock.js';
import { summaryOf, type Notification } from '../../../support/alert-servers.js';

export const MINUTE_MS = 60_000;
export const HOUR_MS = 60 * MINUTE_MS;

export const RUNNING = { phase: 'Running', conditions: [{ type: 'Ready', status: 'True' }] };
export const UNREADY = { phase: 'Running', conditions: [{ type: 'Ready', status: 'False' }] };
export const CRASHING = {
  phase: 'Running',
  containerStatuses: [{ name: 'c', restartCount: 5, state: { waiting: { reason: 'CrashLoopBackOff' } } }],
};
export const UNSCHEDULED = { phase: 'Pending', conditions: [{ type: 'PodScheduled', status: 'False' }] };

export class Stage {
  readonly clock = new ManualClock();
  readonly received: { readonly receiver: string; readonly atMs: number; readonly body: Notification }[] = [];
  /** The registered peers, and those of them that are cut off. */
  peers: { id: string; name: string; witness?: true }[] = ['a', 'b', 'c'].map((name) => ({ id: name, name }));
  missing: string[] = [];
  /** Runs before a message counts as received. */
  answer: Transport = () => Promise.resolve();
  isStoreWritable = true;
  sender: Sender | undefined;
  private readonly objects = new Map<string, Map<string, KubeObject>>();
  private serial = 0;

  readonly store: AlertStore = Object.defineProperties(
    {
      list: ({ resource }: GroupResource, namespace?: string) =>
        [...this.of(resource).values()].filter(({ metadata }) => !namespace || metadata.namespace === namespace),
      get: ({ resource, namespace, name }: Record<string, string>) =>
        this.of(resource ?? '').get(`${namespace}/${name}`),
    },
    {
      registry: { get: () => ({ peers: this.peers }) },
      view: {
        get: () => {
          const members = this.peers.map(({ id }) => id).filter((id) => !this.missing.includes(id));
          return { members, voters: members, roles: { controllers: { holder: 'a' } } };
        },
      },
    },
  ) as unknown as AlertStore;

  constructor() {
    for (const { name } of this.peers) this.node(name);
    this.receiver('hook');
  }

  /** Starts a sender on that peer, in place of the one that ran. */
  start(nodeName = 'a'): this {
    this.sender?.stop();
    const write = (_: ResourceRef, object: KubeObject) =>
      this.isStoreWritable ? Promise.resolve(this.put(CONFIGMAPS, object)) : Promise.reject(new Error('full'));
    const remove = (_: ResourceRef, namespace: string, name: string) =>
      Promise.resolve(this.delete(CONFIGMAPS, namespace, name));
    const transport: Transport = async (receiver, message, signal) => {
      await this.answer(receiver, message, signal);
      const body = requestOf(message, receiver).body as Notification;
      this.received.push({ receiver: receiver.name, atMs: this.clock.monotonicMs(), body });
    };
    this.sender = new Sender({
      clock: this.clock,
      log: silentLogger,
      replica: this.store,
      problems: problemLister({ clock: this.clock, log: silentLogger }, this.store),
      client: { create: write, update: write, delete: remove } as unknown as Client,
      fresh: () => Promise.resolve(),
      nodeName,
      clusterId: 'test',
      transport,
    });
    this.sender.check();
    return this;
  }

  /** Lets time pass, and returns the messages that `hook` got meanwhile. */
  async pass(ms: number): Promise<string[][]> {
    const before = this.received.length;
    for (let left = ms; left > 0; left -= 10_000) await this.clock.advance(Math.min(left, 10_000));
    return this.received.slice(before).flatMap(({ receiver, body }) => (receiver === 'hook' ? [summaryOf(body)] : []));
  }

  /** The annotations of the first alert in the last message. */
  get last(): Readonly<Record<string, string>> {
    return this.received.at(-1)?.body.alerts[0]?.annotations ?? {};
  }

  put({ resource }: ResourceRef, object: { readonly metadata: KubeObject['metadata'] } & object): KubeObject {
    const key = `${object.metadata.namespace ?? ''}/${object.metadata.name}`;
    const { uid = `uid-${this.serial}`, creationTimestamp = this.now } = this.of(resource).get(key)?.metadata ?? {};
    const metadata = { uid, creationTimestamp, resourceVersion: `${++this.serial}`, ...object.metadata };
    this.of(resource).set(key, { ...object, metadata });
    return { ...object, metadata };
  }

  add(resource: ResourceRef, namespace: string, name: string, rest: object): void {
    this.put(resource, { metadata: { name, ...(namespace ? { namespace } : {}) }, ...rest });
  }

  delete({ resource }: ResourceRef, namespace: string, name: string): void {
    this.of(resource).delete(`${namespace}/${name}`);
  }

  get now(): string {
    return rfc3339(this.clock.nowMs());
  }

  receiver(name: string, type = 'webhook'): void {
    this.put(SECRETS, receiverSecret(name, { type, url: 'http://127.0.0.1/secret' }));
  }

  node(name: string, { ready = 'True', markedMs = 0, cordoned = false, conditions = [] as object[] } = {}): void {
    const until = this.clock.nowMs() + markedMs;
    const annotations = markedMs ? { [MAINTENANCE]: formatMaintenance({ reason: 'reboot', until }) } : {};
    const status = { conditions: [{ type: 'Ready', status: ready }, ...conditions] };
    this.add(NODES, '', name, { metadata: { name, annotations }, spec: { unschedulable: cordoned }, status });
  }

  /** The pod `NAME-N` belongs to the StatefulSet `NAME`. */
  pod(namespace: string, name: string, nodeName: string | undefined, status: object, spec: object = {}): void {
    const owner = { kind: 'StatefulSet', name: name.slice(0, name.lastIndexOf('-')), controller: true };
    const metadata = { namespace, name, ownerReferences: [owner], labels: { app: owner.name } };
    this.add(PODS, namespace, name, { metadata, spec: { nodeName, containers: [{ name: 'c' }], ...spec }, status });
  }

  event(namespace: string, involvedObject: object, reason: string, message = reason): void {
    const event = { type: 'Warning', involvedObject, reason, message, lastTimestamp: this.now };
    this.add(EVENTS, namespace, `event-${this.serial}`, event);
  }

  private of(resource: string): Map<string, KubeObject> {
    const known = this.objects.get(resource) ?? new Map<string, KubeObject>();
    this.objects.set(resource, known);
    return known;
  }
}
