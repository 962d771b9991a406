/**
 * The controller of ServiceImports, on the elected peer. Each import gets a Service without a selector, whose cluster
 * IP is the import's address and which every node's proxy serves like any other. It also reports on this cluster's
 * ServiceExports.
 */
import type { Stored } from '../../../api/object.js';
import { withCondition } from '../../../api/conditions.js';
import { IMPORT_NAME_LABEL, IMPORTED_LABEL } from '../../../api/multicluster.js';
import { ENDPOINTSLICES, SERVICES } from '../../../api/resource.js';
import type { Service as KubeService } from '../../../api/types/core-v1.js';
import type { EndpointSlice } from '../../../api/types/discovery-v1.js';
import type { Service } from '../../../base/lifecycle.js';
import { errorText } from '../../../base/log.js';
import { sameJson } from '../../../base/same-json.js';
import { Controller } from '../../../client/controller.js';
import type { FederationEnvironment } from '../part.js';
import { isImported, type Catalog } from './catalog.js';
import { affinityOf, createdMsOf, merge, parseExported, type Merged, type Source, type Verdict } from './exports.js';
import { derivedName, SERVICEEXPORTS, SERVICEIMPORTS, type Condition, type ServiceImport } from './resources.js';
import { proxyNodeOf, importedSlice, ownedBy, remove, syncSlices, unlessStale } from './slices.js';

/** The peers of this cluster whose agents run. */
export interface LivingPeers {
  names(): readonly string[];
  onChange(listener: () => void): () => void;
}

const condition = (type: string, isTrue: boolean, reason: string, message: string): Condition => ({
  type,
  status: isTrue ? 'True' : 'False',
  reason,
  message,
});

const affinityFields = ({ affinitySeconds: timeoutSeconds }: Merged) =>
  timeoutSeconds > 0
    ? { sessionAffinity: 'ClientIP' as const, sessionAffinityConfig: { clientIP: { timeoutSeconds } } }
    : { sessionAffinity: 'None' as const };

export class Importer implements Service {
  readonly name = 'service-imports';
  private readonly controller: Controller;
  private cancels: (() => void)[] = [];

  constructor(
    private readonly deps: FederationEnvironment,
    private readonly catalog: Catalog,
    private readonly peers: LivingPeers,
  ) {
    const reconcile = (namespace: string) => this.reconcile(namespace);
    const waitFor = catalog.informers.map(({ synced }) => ({ synced }));
    this.controller = new Controller(deps, { name: this.name, waitFor, reconcile });
  }

  start(): Promise<void> {
    const enqueue = (namespace = '') => this.controller.queue.add(namespace);
    let living = this.peers.names();
    const onPeers = () => {
      if (sameJson(living, this.peers.names())) return;
      living = this.peers.names();
      for (const { metadata } of this.catalog.imports.list()) enqueue(metadata.namespace);
    };
    this.cancels = [this.catalog.subscribe(enqueue), this.peers.onChange(onPeers)];
    return this.controller.start();
  }

  stop(): Promise<void> {
    for (const cancel of this.cancels.splice(0)) cancel();
    return this.controller.stop();
  }

  private async reconcile(namespace: string): Promise<void> {
    const { catalog } = this;
    const { client } = this.deps;
    const sources = this.sourcesIn(namespace);
    const slices = catalog.slices.byIndex('imported', namespace);
    const living = this.peers.names();
    for (const slice of slices) {
      const gateway = proxyNodeOf(slice);
      if (gateway !== undefined && !living.includes(gateway)) await remove(client, ENDPOINTSLICES, slice);
    }
    for (const one of catalog.imports.byIndex('imported', namespace)) {
      if (!sources.has(one.metadata.name)) await remove(client, SERVICEIMPORTS, one);
    }
    const derived = new Set([...sources.keys()].map(derivedName));
    for (const one of catalog.services.byIndex('imported', namespace)) {
      if (!derived.has(one.metadata.name)) await remove(client, SERVICES, one);
    }
    // One import that is refused, by a quota for instance, does not hold up the others.
    const failures: unknown[] = [];
    const wanted: EndpointSlice[] = [];
    for (const [name, all] of sources) {
      await this.syncImport(namespace, name, all).catch((error: unknown) => failures.push(error));
      wanted.push(...this.localSlices(namespace, name));
    }
    await syncSlices(
      client,
      slices.filter((slice) => proxyNodeOf(slice) === undefined),
      wanted,
    );
    for (const [name, verdict] of catalog.verdicts(namespace)) {
      await this.report(namespace, name, verdict, merge(sources.get(name) ?? []));
    }
    if (failures.length > 0) throw failures[0];
  }

  /** Silence never causes a deletion: for a cluster that has not reported yet, the existing import is used instead. */
  private sourcesIn(namespace: string): Map<string, Source[]> {
    const { catalog } = this;
    const present = catalog.namespaces.get('', namespace);
    if (!present || present.metadata.deletionTimestamp) return new Map();
    const sources = catalog.sources(namespace);
    for (const clusterId of catalog.unheard(namespace)) {
      for (const one of catalog.imports.byIndex('imported', namespace)) {
        if (!one.spec || !one.status?.clusters?.some(({ cluster }) => cluster === clusterId)) continue;
        const { name, annotations, labels: { [IMPORTED_LABEL]: _own, ...labels } = {} } = one.metadata;
        const known = { name, labels, annotations, ports: one.spec.ports, affinitySeconds: affinityOf(one.spec) };
        const last = parseExported({ ...known, createdMs: createdMsOf({ metadata: one.metadata }) });
        if (last) sources.set(last.name, [...(sources.get(last.name) ?? []), { ...last, clusterId }]);
      }
    }
    return sources;
  }

  private async syncImport(namespace: string, name: string, sources: readonly Source[]): Promise<void> {
    const { client } = this.deps;
    const merged = merge(sources);
    const present = this.catalog.imports.get(namespace, name);
    if (!merged || (present && !isImported(present))) return;
    const service = this.catalog.services.get(namespace, derivedName(name));
    const ip = service && isImported(service) ? service.spec?.clusterIP : undefined;
    const addresses = ip && ip !== 'None' ? { ips: [ip], ipFamilies: ['IPv4'] } : {};
    const spec = { type: 'ClusterSetIP' as const, ports: merged.ports, ...affinityFields(merged), ...addresses };
    const { annotations } = merged;
    const labels = { ...merged.labels, [IMPORTED_LABEL]: 'true' };
    const next = { ...present, metadata: { ...present?.metadata, name, namespace, labels, annotations }, spec };
    const isCurrent =
      present &&
      sameJson(
        [present.spec, present.metadata.labels, present.metadata.annotations ?? {}],
        [spec, labels, annotations],
      );
    const write = () => (present ? client.update(SERVICEIMPORTS, next) : client.create(SERVICEIMPORTS, next));
    const owner = isCurrent ? present : await unlessStale(write());
    if (!owner) return;
    let ready = ip
      ? condition('Ready', true, 'Ready', 'the Service has an address in this cluster')
      : condition('Ready', false, 'Pending', 'the Service has no address yet');
    try {
      await this.syncService(owner, merged, service);
    } catch (error) {
      ready = condition('Ready', false, 'Failed', errorText(error));
      throw error;
    } finally {
      const clusters = sources.map(({ clusterId }) => clusterId).sort();
      const conditions = withCondition<Condition>(owner.status?.conditions, ready, this.deps.clock.nowMs());
      const status = { clusters: clusters.map((cluster) => ({ cluster })), conditions };
      if (!sameJson(status, owner.status)) await unlessStale(client.updateStatus(SERVICEIMPORTS, { ...owner, status }));
    }
  }

  private async syncService(
    owner: Stored<ServiceImport>,
    merged: Merged,
    present: KubeService | undefined,
  ): Promise<void> {
    const { client } = this.deps;
    const { name, namespace } = owner.metadata;
    const labels = { ...present?.metadata.labels, [IMPORTED_LABEL]: 'true', [IMPORT_NAME_LABEL]: name };
    const metadata = {
      ...present?.metadata,
      name: derivedName(name),
      namespace,
      labels,
      ownerReferences: ownedBy(owner),
    };
    const ports = merged.ports.map(({ name: portName, ...port }) => ({
      ...(portName ? { name: portName } : {}),
      ...port,
      targetPort: port.port,
    }));
    const spec = { type: 'ClusterIP' as const, ports, ...affinityFields(merged) };
    if (!present) {
      await unlessStale(client.create(SERVICES, { metadata, spec }));
      return;
    }
    if (!isImported(present)) throw new Error(`another Service is named ${metadata.name}`);
    const { type, ports: presentPorts, selector, clusterIP = '' } = present.spec ?? {};
    const isCurrent =
      sameJson([metadata, type, presentPorts, selector ?? {}], [present.metadata, spec.type, ports, {}]) &&
      affinityOf(present.spec ?? {}) === merged.affinitySeconds;
    if (!isCurrent) await unlessStale(client.update(SERVICES, { metadata, spec: { ...spec, clusterIP } }));
  }

  /** Copies of the slices of this cluster's own export. Pods here reach those endpoints directly. */
  private localSlices(namespace: string, name: string): EndpointSlice[] {
    const { catalog } = this;
    const owner = catalog.imports.get(namespace, name);
    if (!owner || !isImported(owner) || !catalog.verdicts(namespace).get(name)?.exported) return [];
    const { clusterId } = this.deps.links;
    return catalog
      .slicesOf(namespace, name)
      .filter(({ addressType }) => addressType === 'IPv4')
      .map(({ metadata, endpoints, ports }) =>
        importedSlice(
          owner,
          { clusterId, origin: metadata.name, isProxied: false },
          { endpoints: endpoints ?? [], ports: ports ?? [] },
        ),
      );
  }

  private async report(namespace: string, name: string, verdict: Verdict, merged: Merged | undefined): Promise<void> {
    const { client, clock } = this.deps;
    const present = this.catalog.exports.get(namespace, name);
    if (!present) return;
    const isValid = verdict.exported !== undefined;
    const conflicts = (isValid && merged?.conflicts) || [];
    const observedGeneration = present.metadata.generation ?? 0;
    const conditions = [
      condition('Valid', isValid, verdict.reason, verdict.message),
      isValid ? this.readiness(namespace) : condition('Ready', false, 'Failed', verdict.message),
      conflicts.length > 0
        ? condition(
            'Conflict',
            true,
            conflicts.join(),
            `the exports differ; the oldest, of cluster ${merged?.oldest}, wins`,
          )
        : condition('Conflict', false, 'NoConflicts', 'no other export differs'),
    ].reduce<readonly Condition[]>(
      (all, one) => withCondition<Condition>(all, { ...one, observedGeneration }, clock.nowMs()),
      present.status?.conditions ?? [],
    );
    if (sameJson(conditions, present.status?.conditions)) return;
    await unlessStale(client.updateStatus(SERVICEEXPORTS, { ...present, status: { conditions } }));
  }

  private readiness(namespace: string): Condition {
    const offered = this.deps.links
      .list()
      .filter((link) => link.kind === 'cluster' && link.offered.includes(namespace));
    const accepting = offered.filter(({ remote }) => remote.accepted.includes(namespace));
    const names = (links: typeof offered) => links.map(({ name }) => name).join(', ');
    if (accepting.length > 0) return condition('Ready', true, 'Exported', `exported to ${names(accepting)}`);
    const message =
      offered.length > 0
        ? `the namespace is not accepted by ${names(offered)}`
        : 'the namespace is not offered to any link: ask an administrator for `skein link offer`';
    return condition('Ready', false, 'Pending', message);
  }
}
