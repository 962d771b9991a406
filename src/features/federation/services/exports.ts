/**
 * What an export discloses to other clusters about a Service, whether it may, and how several exports of one name
 * become one import. Pure.
 */
import type { Stored } from '../../../api/object.js';
import { dns1035Label, dns1123Label, labelValue, qualifiedName } from '../../../api/names.js';
import type { Service } from '../../../api/types/core-v1.js';
import { isPort } from '../../../base/ip-address.js';
import { isRecord } from '../../../base/is-record.js';
import { sameJson } from '../../../base/same-json.js';
import type { Port, ServiceExport } from './resources.js';

/** The limit on exports per namespace and cluster. */
export const MAX_EXPORTS = 100;
export const MAX_PORTS = 32;
const MAX_METADATA_LENGTH = 4096;
const DEFAULT_AFFINITY_SECONDS = 10_800;
const MAX_AFFINITY_SECONDS = 86_400;

type Texts = Readonly<Record<string, string>>;

/** The only data that leaves the cluster. It contains no address, pod or node. */
export interface Exported {
  readonly name: string;
  readonly createdMs: number;
  readonly ports: readonly Port[];
  /** The duration of the affinity to a client's address; 0 for none. */
  readonly affinitySeconds: number;
  readonly labels: Texts;
  readonly annotations: Texts;
  /** The Service has a ready endpoint. */
  readonly ready: boolean;
}

export interface Verdict {
  /** Absent when the export is not valid. */
  readonly exported?: Exported;
  readonly reason: string;
  readonly message: string;
}

function portIn(value: unknown): Port[] {
  const { name = '', protocol = 'TCP', port, appProtocol } = isRecord(value) ? value : ({} as Record<string, unknown>);
  const isNamed = name === '' || (typeof name === 'string' && dns1123Label(name).length === 0);
  if (!isNamed || protocol !== 'TCP' || !isPort(port)) return [];
  const hasAppProtocol = typeof appProtocol === 'string' && qualifiedName(appProtocol).length === 0;
  return [{ name, protocol, port, ...(hasAppProtocol ? { appProtocol } : {}) }];
}

/**
 * Undefined unless all of it is valid. Keys under skein.dev have a meaning to this cluster, so another cannot set them.
 */
function textsIn(value: unknown, areLabels: boolean): Texts | undefined {
  if (value === undefined) return {};
  if (!isRecord(value) || JSON.stringify(value).length > MAX_METADATA_LENGTH) return undefined;
  const isValid = ([key, text]: [string, unknown]) =>
    qualifiedName(key).length === 0 &&
    !key.includes('skein.dev/') &&
    typeof text === 'string' &&
    (!areLabels || labelValue(text).length === 0);
  return Object.entries(value).every(isValid) ? (value as Texts) : undefined;
}

/** Undefined for what this release cannot import. */
export function parseExported(value: unknown): Exported | undefined {
  if (!isRecord(value)) return undefined;
  const { name, createdMs, ports: listed, affinitySeconds: seconds, ready } = value;
  const ports = Array.isArray(listed) ? listed.slice(0, MAX_PORTS).flatMap(portIn) : [];
  if (typeof name !== 'string' || dns1035Label(name).length > 0 || ports.length === 0) return undefined;
  const hasAffinity = Number.isInteger(seconds) && Number(seconds) > 0 && Number(seconds) <= MAX_AFFINITY_SECONDS;
  return {
    name,
    createdMs: typeof createdMs === 'number' ? createdMs : 0,
    ports,
    affinitySeconds: hasAffinity ? Number(seconds) : 0,
    labels: textsIn(value['labels'], true) ?? {},
    annotations: textsIn(value['annotations'], false) ?? {},
    ready: ready === true,
  };
}

export function affinityOf(
  spec: Pick<NonNullable<Service['spec']>, 'sessionAffinityConfig'> & { sessionAffinity?: string },
): number {
  if (spec.sessionAffinity !== 'ClientIP') return 0;
  return spec.sessionAffinityConfig?.clientIP?.timeoutSeconds ?? DEFAULT_AFFINITY_SECONDS;
}

export const createdMsOf = ({ metadata }: ServiceExport): number => Date.parse(metadata.creationTimestamp ?? '') || 0;

export function judge(serviceExport: ServiceExport, service: Stored<Service> | undefined, ready: boolean): Verdict {
  const unfit = (message: string) => ({ reason: 'InvalidServiceType', message });
  if (!service?.spec) return { reason: 'NoService', message: 'there is no Service of this name' };
  const { spec } = service;
  if (spec.type === 'ExternalName') return unfit('a Service of type ExternalName cannot be exported');
  if (spec.clusterIP === 'None') {
    return unfit(
      'headless Services are not supported: they resolve to pod addresses, and a link does not route those; ' +
        'export a ClusterIP Service, or one for each pod',
    );
  }
  const all = spec.ports ?? [];
  const ports = all.flatMap(portIn);
  if (ports.length === 0) return unfit('only TCP is carried between clusters, and the Service has no TCP port');
  if (ports.length > MAX_PORTS) return unfit(`a Service with more than ${MAX_PORTS} ports cannot be exported`);
  const labels = textsIn(serviceExport.spec?.exportedLabels, true);
  const annotations = textsIn(serviceExport.spec?.exportedAnnotations, false);
  if (!labels || !annotations) {
    const message = `exported labels and annotations must be valid, outside skein.dev/, and at most ${MAX_METADATA_LENGTH} characters each`;
    return { reason: 'InvalidMetadata', message };
  }
  const name = service.metadata.name;
  const createdMs = createdMsOf(serviceExport);
  const exported = parseExported({
    name,
    createdMs,
    ports,
    affinitySeconds: affinityOf(spec),
    labels,
    annotations,
    ready,
  });
  if (!exported) return unfit('the name of the Service must begin with a letter');
  const message = ports.length < all.length ? 'only the TCP ports are exported' : 'the Service can be exported';
  return { exported, reason: 'Valid', message };
}

export interface Source extends Exported {
  readonly clusterId: string;
}

export interface Merged extends Pick<Exported, 'ports' | 'affinitySeconds' | 'labels' | 'annotations'> {
  /** The cluster with the oldest export, which wins every conflict. */
  readonly oldest: string;
  /** Reasons for the condition `Conflict`. */
  readonly conflicts: readonly string[];
}

/** Undefined without sources. */
export function merge(sources: readonly Source[]): Merged | undefined {
  const ordered = sources.toSorted((a, b) => a.createdMs - b.createdMs || (a.clusterId < b.clusterId ? -1 : 1));
  const [first] = ordered;
  if (!first) return undefined;
  const ports: Port[] = [];
  for (const port of ordered.flatMap((source) => source.ports)) {
    // A port without a name must be the only one.
    const collides = ({ name, port: number }: Port) =>
      name === port.name || number === port.port || !name || !port.name;
    if (ports.length < MAX_PORTS && !ports.some(collides)) ports.push(port);
  }
  const differs = (pick: (source: Source) => unknown) => ordered.some((one) => !sameJson(pick(one), pick(first)));
  const affinityKinds = differs(({ affinitySeconds }) => affinitySeconds > 0);
  const conflicts = Object.entries({
    PortConflict: differs((source) => source.ports.toSorted((a, b) => a.port - b.port)),
    SessionAffinityConflict: affinityKinds,
    SessionAffinityConfigConflict: !affinityKinds && differs(({ affinitySeconds }) => affinitySeconds),
    LabelsConflict: differs(({ labels }) => labels),
    AnnotationsConflict: differs(({ annotations }) => annotations),
  }).flatMap(([reason, applies]) => (applies ? [reason] : []));
  const { affinitySeconds, labels, annotations, clusterId: oldest } = first;
  return { ports, affinitySeconds, labels, annotations, oldest, conflicts };
}
