/**
 * The data of a ControllerRevision: the template as a patch, byte for byte as Kubernetes' own controllers write it,
 * since tools compare those bytes with what they make of the owner. Go writes maps with sorted keys, and some fields
 * though they are empty.
 */
import type {
  Container,
  EphemeralContainer,
  PodTemplateSpec,
  ResourceFieldSelector,
} from '../../../api/types/core-v1.js';

/** What `kubectl rollout undo` patches the owner with. */
export interface RevisionData {
  readonly spec: { readonly template: PodTemplateSpec & { readonly $patch: 'replace' } };
}

type Fields = Record<string, unknown>;

function sorted(value: unknown): unknown {
  if (Array.isArray(value)) return value.map(sorted);
  if (typeof value !== 'object' || value === null) return value;
  const entries = Object.entries(value as Fields).filter(([, inner]) => inner !== undefined);
  return Object.fromEntries(entries.sort(([a], [b]) => (a < b ? -1 : 1)).map(([key, inner]) => [key, sorted(inner)]));
}

const withDivisor = <T extends { resourceFieldRef?: ResourceFieldSelector }>(from: T): T =>
  from.resourceFieldRef ? { ...from, resourceFieldRef: { divisor: '0', ...from.resourceFieldRef } } : from;

const container = <T extends Container | EphemeralContainer>(given: T): T => ({
  resources: {},
  ...given,
  ...(given.env
    ? { env: given.env.map((one) => (one.valueFrom ? { ...one, valueFrom: withDivisor(one.valueFrom) } : one)) }
    : {}),
});

type Volume = NonNullable<NonNullable<PodTemplateSpec['spec']>['volumes']>[number];
type Downward = NonNullable<Volume['downwardAPI']>;

const downward = <T extends Pick<Downward, 'items'>>(given: T): T =>
  given.items ? { ...given, items: given.items.map(withDivisor) } : given;

function volume(given: Volume): Volume {
  const { downwardAPI, projected, ephemeral } = given;
  const made = { ...given };
  if (downwardAPI) made.downwardAPI = downward(downwardAPI);
  if (projected) {
    const sources = projected.sources?.map((source) =>
      source.downwardAPI ? { ...source, downwardAPI: downward(source.downwardAPI) } : source,
    );
    made.projected = { ...projected, sources: sources ?? null } as NonNullable<Volume['projected']>;
  }
  const claim = ephemeral?.volumeClaimTemplate;
  if (claim) {
    const metadata = { ...claim.metadata };
    made.ephemeral = {
      ...ephemeral,
      volumeClaimTemplate: { ...claim, metadata, spec: { resources: {}, ...claim.spec } },
    };
  }
  return made;
}

/** A template with all that Go writes. */
function asGoWrites({ metadata, spec }: PodTemplateSpec): Fields {
  return {
    metadata: { ...metadata },
    spec: {
      ...spec,
      ...(spec?.containers ? { containers: spec.containers.map(container) } : {}),
      ...(spec?.initContainers ? { initContainers: spec.initContainers.map(container) } : {}),
      ...(spec?.ephemeralContainers ? { ephemeralContainers: spec.ephemeralContainers.map(container) } : {}),
      ...(spec?.volumes ? { volumes: spec.volumes.map(volume) } : {}),
    },
  };
}

export const dataOf = (template: PodTemplateSpec = {}): RevisionData =>
  sorted({ spec: { template: { ...asGoWrites(template), $patch: 'replace' } } }) as RevisionData;
