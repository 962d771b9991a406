/** What this peer knows of exports, its own cluster's and those of linked ones, and of the objects made for imports. */
import { IMPORTED_LABEL } from '../../../api/multicluster.js';
import type { KubeObject, Stored } from '../../../api/object.js';
import { ENDPOINTSLICES, NAMESPACES, SERVICES } from '../../../api/resource.js';
import type { Namespace, Service as KubeService } from '../../../api/types/core-v1.js';
import type { EndpointSlice } from '../../../api/types/discovery-v1.js';
import { ServiceGroup, type Service } from '../../../base/lifecycle.js';
import { sameJson } from '../../../base/same-json.js';
import { Informer } from '../../../client/informer.js';
import type { Link } from '../links/link.js';
import type { FederationEnvironment } from '../part.js';
import { createdMsOf, judge, MAX_EXPORTS, type Exported, type Source, type Verdict } from './exports.js';
import { FeedReader } from './feed.js';
import {
  SERVICE_NAME_LABEL,
  SERVICEEXPORTS,
  SERVICEIMPORTS,
  type ServiceExport,
  type ServiceImport,
} from './resources.js';

export const isImported = ({ metadata }: KubeObject): boolean => metadata.labels?.[IMPORTED_LABEL] === 'true';

const hasReadyEndpoint = ({ addressType, endpoints }: EndpointSlice) =>
  addressType === 'IPv4' && (endpoints ?? []).some(({ conditions }) => conditions?.ready !== false);

const inNamespace = ({ metadata }: KubeObject) => (metadata.namespace === undefined ? [] : [metadata.namespace]);
const imported = (object: KubeObject) => (isImported(object) ? inNamespace(object) : []);

export class Catalog implements Service {
  readonly name = 'service-catalog';
  readonly namespaces: Informer<Namespace>;
  readonly services: Informer<KubeService>;
  readonly slices: Informer<EndpointSlice>;
  readonly exports: Informer<ServiceExport>;
  readonly imports: Informer<ServiceImport>;
  private readonly group: Service;
  private readonly feeds = new Map<Link, FeedReader>();
  private readonly verdictsOf = new Map<string, ReadonlyMap<string, Verdict>>();
  private readonly listeners = new Set<(namespace: string) => void>();
  private granted = new Set<string>();
  private ignore: () => void = () => undefined;

  constructor(private readonly deps: FederationEnvironment) {
    const service = ({ metadata: { namespace, labels } }: EndpointSlice) => [
      `${namespace}/${labels?.[SERVICE_NAME_LABEL]}`,
    ];
    this.namespaces = new Informer(deps, NAMESPACES);
    this.services = new Informer(deps, SERVICES, { indexes: { imported } });
    this.slices = new Informer(deps, ENDPOINTSLICES, { indexes: { imported, service } });
    this.exports = new Informer(deps, SERVICEEXPORTS, { indexes: { inNamespace } });
    this.imports = new Informer(deps, SERVICEIMPORTS, { indexes: { imported } });
    this.group = new ServiceGroup(this.name, this.informers, deps.log);
  }

  get informers(): (Service & Pick<Informer<KubeObject>, 'synced' | 'hasSynced'>)[] {
    return [this.namespaces, this.services, this.slices, this.exports, this.imports];
  }

  start(): Promise<void> {
    const follow = <T extends KubeObject>(informer: Informer<T>, matters: (object: Stored<T>) => boolean) => {
      const tell = (object: Stored<T> | undefined) => {
        if (object && matters(object)) this.changed(object.metadata.namespace ?? object.metadata.name);
      };
      informer.addHandler({ onUpsert: (object, previous) => (tell(object), tell(previous)), onDelete: tell });
    };
    const isExported = ({ metadata }: KubeObject, name = '') => !!this.exports.get(metadata.namespace ?? '', name);
    follow(this.namespaces, ({ metadata }) => this.granted.has(metadata.name));
    follow(this.services, (one) => isImported(one) || isExported(one, one.metadata.name));
    follow(this.slices, (one) => isImported(one) || isExported(one, one.metadata.labels?.[SERVICE_NAME_LABEL]));
    follow(this.exports, () => true);
    follow(this.imports, () => true);
    this.ignore = this.deps.links.onChange(() => this.followLinks());
    this.followLinks();
    return this.group.start();
  }

  stop(): Promise<void> {
    this.ignore();
    for (const feed of this.feeds.values()) feed.stop();
    return this.group.stop();
  }

  /** Calls the listener for every namespace that matters now, and then whenever something changes in one. */
  subscribe(listener: (namespace: string) => void): () => void {
    this.listeners.add(listener);
    const objects = [this.exports.list(), this.imports.list(), this.services.list().filter(isImported)];
    const namespaces = [...objects.flat(), ...this.slices.list().filter(isImported)].flatMap(inNamespace);
    for (const namespace of new Set([...this.granted, ...namespaces])) listener(namespace);
    return () => this.listeners.delete(listener);
  }

  slicesOf(namespace: string, service: string): Stored<EndpointSlice>[] {
    return this.slices.byIndex('service', `${namespace}/${service}`);
  }

  /** The verdicts of this cluster's ServiceExports, by name. */
  verdicts(namespace: string): ReadonlyMap<string, Verdict> {
    const known = this.verdictsOf.get(namespace);
    if (known) return known;
    const nameOf = ({ metadata }: Stored) => metadata.name;
    const verdicts = new Map(
      this.exports
        .byIndex('inNamespace', namespace)
        .toSorted((a, b) => createdMsOf(a) - createdMsOf(b) || (nameOf(a) < nameOf(b) ? -1 : 1))
        .map((one, index) => [nameOf(one), this.judge(namespace, one, index)]),
    );
    if (verdicts.size > 0) this.verdictsOf.set(namespace, verdicts);
    return verdicts;
  }

  localExports(namespace: string): Exported[] {
    return [...this.verdicts(namespace).values()].flatMap(({ exported }) => exported ?? []);
  }

  /** The exports of all clusters, by name. One of a silent cluster is not ready. */
  sources(namespace: string): Map<string, Source[]> {
    const byName = new Map<string, Source[]>();
    const add = (source: Source) => byName.set(source.name, [...(byName.get(source.name) ?? []), source]);
    for (const exported of this.localExports(namespace)) add({ ...exported, clusterId: this.deps.links.clusterId });
    for (const [link, feed] of this.feeds) {
      for (const exported of link.accepted.includes(namespace) ? (feed.exports?.get(namespace) ?? []) : []) {
        add({ ...exported, clusterId: link.clusterId, ready: exported.ready && link.isConnected() });
      }
    }
    return byName;
  }

  /**
   * Returns the clusters that may export into the namespace, but have not reported whether they do since this peer
   * started.
   */
  unheard(namespace: string): string[] {
    return [...this.feeds]
      .filter(([link, feed]) => !feed.exports && link.accepted.includes(namespace))
      .map(([link]) => link.clusterId);
  }

  private judge(namespace: string, serviceExport: Stored<ServiceExport>, index: number): Verdict {
    const name = serviceExport.metadata.name;
    const service = this.services.get(namespace, name);
    if (index >= MAX_EXPORTS) {
      return { reason: 'TooManyExports', message: `a namespace can export at most ${MAX_EXPORTS} Services` };
    }
    if (service && isImported(service)) {
      return { reason: 'InvalidServiceType', message: 'an imported Service cannot be exported again' };
    }
    return judge(serviceExport, service, this.slicesOf(namespace, name).some(hasReadyEndpoint));
  }

  private changed(namespace: string): void {
    this.verdictsOf.delete(namespace);
    for (const listener of this.listeners) listener(namespace);
  }

  private followLinks(): void {
    const links = this.deps.links.list().filter(({ kind }) => kind === 'cluster');
    const importing = links.filter(({ accepted }) => accepted.length > 0);
    for (const [link, feed] of this.feeds) {
      if (importing.includes(link)) continue;
      feed.stop();
      this.feeds.delete(link);
    }
    for (const link of importing) {
      const before = this.feeds.get(link);
      if (before && sameJson(before.accepted, link.accepted)) continue;
      before?.stop();
      const feed = new FeedReader(this.deps, link, link.accepted, (namespace) => this.changed(namespace));
      // The other namespaces go on while the new stream catches up.
      feed.exports = before?.exports;
      this.feeds.set(link, feed);
      void feed.run();
    }
    const before = this.granted;
    this.granted = new Set(links.flatMap(({ offered, accepted }) => [...offered, ...accepted]));
    for (const namespace of new Set([...before, ...this.granted])) this.changed(namespace);
  }
}
