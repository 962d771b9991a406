/** What `up` would change, according to a server-side dry run of every object. */
import { concurrently } from '../../../base/concurrently.js';
import { isRecord } from '../../../base/is-record.js';
import { sameJson } from '../../../base/same-json.js';
import { BACKUP_ANNOTATION } from '../../../api/backups/resources.js';
import type { KubeObject, Stored } from '../../../api/object.js';
import { variablesSecretOf, wordsSecretOf } from '../../../api/skein/hidden-words.js';
import type { ConfigMap, Container, PersistentVolumeClaim } from '../../../api/types/core-v1.js';
import { isBlank, requestedBytes } from '../../translate/claims.js';
import {
  FILES_ANNOTATION,
  IMAGES_ANNOTATION,
  ORIGIN_ANNOTATION,
  REPLACED_JOB_ANNOTATION,
  SERVICE_LABEL,
  VERSION_ANNOTATION,
} from '../../translate/names.js';
import { identityOf, objectsOf, type Translation } from '../../translate/translate.js';
import { fieldLine, type ShownField } from '../../../base/field-changes.js';
import { printable } from '../../../base/printable.js';
import { refuseUnfinished } from '../observation/import-marks.js';
import { mountedFiles } from '../observation/mounted-files.js';
import { AT_ONCE, isClaim, isRestored, type ProjectClient } from '../project-client.js';
import { DeployError, refuse } from '../environment.js';
import { templateOf } from '../../../api/pod-template.js';

const MAX_FIELDS = 12;

export interface Change {
  readonly wanted: KubeObject;
  /** Undefined for a new object. */
  readonly live: Stored | undefined;
  readonly fields: readonly ShownField[];
}

export interface Changes {
  /** The changes by object identity; unchanged objects are absent. */
  readonly changed: ReadonlyMap<string, Change>;
  /** Objects of the project that are no longer in its files. Claims are never among them. */
  readonly obsolete: readonly Stored[];
}

export const isData = ({ kind }: KubeObject): boolean => kind === 'ConfigMap' || kind === 'Secret';
export const serviceOf = ({ metadata }: KubeObject): string => metadata.labels?.[SERVICE_LABEL] ?? '';
export { templateOf };

export function containersOf(workload: KubeObject | undefined): Container[] {
  const { initContainers = [], containers = [] } = (workload && templateOf(workload)?.spec) ?? {};
  return [...initContainers, ...containers];
}

export const claimsOf = (workload: KubeObject): string[] =>
  (templateOf(workload)?.spec?.volumes ?? []).flatMap((one) => one.persistentVolumeClaim?.claimName ?? []);

/** Claims and host paths that a workload writes to. */
export function storageOf(workload: KubeObject | undefined): string[] {
  const { volumes = [] } = (workload && templateOf(workload)?.spec) ?? {};
  const mounts = containersOf(workload).flatMap(({ volumeMounts = [] }) => volumeMounts);
  return volumes
    .filter(({ name }) => mounts.some((mount) => mount.name === name && !mount.readOnly))
    .flatMap(
      ({ persistentVolumeClaim, hostPath, nfs }) =>
        persistentVolumeClaim?.claimName ?? hostPath?.path ?? nfs?.path ?? [],
    );
}

const isJobThat =
  (type: string) =>
  ({ kind, status }: KubeObject): boolean =>
    kind === 'Job' &&
    ((status as { conditions?: { type: string; status: string }[] } | undefined)?.conditions ?? []).some(
      (one) => one.type === type && one.status === 'True',
    );
export const hasFailed = isJobThat('Failed');
export const hasCompleted = isJobThat('Complete');
export const hasFinished = (workload: KubeObject): boolean => hasFailed(workload) || hasCompleted(workload);

/** Leaves out the notes of `up`, which are no change of the object. */
export function settingsIn({ annotations = {} }: KubeObject['metadata']): Record<string, string> {
  const { [ORIGIN_ANNOTATION]: _origin, [REPLACED_JOB_ANNOTATION]: _job, ...others } = annotations;
  return others;
}

function differences(old: unknown, now: unknown, path: string): ShownField[] {
  if (sameJson(old, now)) return [];
  if (Array.isArray(old) && Array.isArray(now) && old.length === now.length) {
    return old.flatMap((item, i) => differences(item, now[i], `${path}[${i}]`));
  }
  if (!isRecord(old) || !isRecord(now)) return [{ path, old, new: now }];
  return Object.keys({ ...old, ...now }).flatMap((key) =>
    differences(old[key], now[key], path ? `${path}.${key}` : key),
  );
}

export function changedFields(old: KubeObject, now: KubeObject): ShownField[] {
  const compared = ({ metadata, spec }: KubeObject) => ({ metadata: { annotations: settingsIn(metadata) }, spec });
  return differences(compared(old), compared(now), '');
}

/** A claim without a volume cannot be changed, only made again. */
export function isOutdatedClaim(wanted: KubeObject, live: KubeObject): boolean {
  const essence = (claim: PersistentVolumeClaim) => [
    requestedBytes(claim),
    claim.spec?.storageClassName,
    claim.spec?.accessModes,
  ];
  return isClaim(wanted) && isClaim(live) && isBlank(live) && !sameJson(essence(wanted), essence(live));
}

/** To apply such a workload would start it on an empty directory. */
function heldText(object: Stored): string[] {
  const { held } = BACKUP_ANNOTATION;
  if (object.metadata.annotations?.[held] === undefined) return [];
  const command = `kubectl -n ${object.metadata.namespace} annotate ${identityOf(object)} ${held}-`;
  return [
    `${serviceOf(object)} waits for its files from a backup; see skein status. If that restore was deleted, run ${command}`,
  ];
}

interface Scope {
  /** The services whose objects stay although the translation lacks them. */
  readonly disabled: ReadonlySet<string>;
  /** Where new objects are validated: the project's namespace, unless that does not exist yet. */
  readonly scratch: string;
  /** Objects of other services that are written too. */
  readonly extra?: readonly KubeObject[];
}

export async function planChanges(
  client: ProjectClient,
  translation: Translation,
  existing: readonly Stored[],
  { disabled, scratch, extra = [] }: Scope,
): Promise<Changes> {
  // To apply a claim would remove the mark of its import.
  refuseUnfinished(existing.filter(isClaim));
  refuse(existing.flatMap(heldText));
  const left = new Map(existing.map((object) => [identityOf(object), object]));
  const objects = [...objectsOf(translation), ...extra];
  const changed = new Map<string, Change>();
  await concurrently(objects, AT_ONCE, async (object) => {
    const identity = identityOf(object);
    const live = left.get(identity) ?? (await client.find(object));
    const isOwn = left.delete(identity);
    if (live?.metadata.deletionTimestamp)
      throw new DeployError(`${identity} is being deleted; try again when it is gone`);
    if (live && !isOwn && !isRestored(live)) {
      throw new DeployError(
        `${identity} exists in the namespace ${client.namespace} and is not part of this project; choose another with -n`,
      );
    }
    if (!live || hasFailed(live) || isOutdatedClaim(object, live)) {
      await client.validate(object, scratch);
      changed.set(identity, { wanted: object, live, fields: [] });
    } else if (!isData(object) && object.kind !== 'Job') {
      const fields = changedFields(live, await client.apply(object, true));
      if (fields.length > 0 || !isOwn) changed.set(identity, { wanted: object, live, fields });
    }
  });
  const order = objects.map(identityOf);
  return {
    changed: new Map([...changed].toSorted(([a], [b]) => order.indexOf(a) - order.indexOf(b))),
    obsolete: [...left.values()].filter((object) => !isClaim(object) && !disabled.has(serviceOf(object))),
  };
}

/** The variables, hidden words and files of a workload, each with a text that changes when it does. */
function contentsOf(workload: KubeObject, objects: ReadonlyMap<string, KubeObject>): Map<string, string | undefined> {
  const dataOf = (kind: string, name = '') => (objects.get(`${kind}/${name}`) ?? {}) as ConfigMap;
  const contents = new Map<string, string | undefined>();
  for (const container of containersOf(workload)) {
    const owner = container.name === serviceOf(workload) ? '' : ` of ${container.name}`;
    for (const [name, value] of Object.entries(dataOf('secret', variablesSecretOf(container)).data ?? {}))
      contents.set(`variable ${name}${owner}`, value);
    for (const [key, value] of Object.entries(dataOf('secret', wordsSecretOf(container)).data ?? {})) {
      const name = `${key.split('.')[0]}${owner}`;
      contents.set(name, `${contents.get(name)} ${value}`);
    }
    for (const { path, mode, object } of mountedFiles(templateOf(workload) ?? {}, container)) {
      const file = `file ${path}${owner}`;
      const { data, binaryData } = dataOf(object.kind.toLowerCase(), object.name);
      contents.set(file, `${contents.get(file)} ${mode} ${data?.[object.key] ?? binaryData?.[object.key]}`);
    }
  }
  return contents;
}

export const claimText = ({ spec }: PersistentVolumeClaim): string =>
  `${spec?.resources?.requests?.['storage']} of the class ${spec?.storageClassName}`;

/** Variables, commands and files are named; their values are not shown. */
function details({ wanted, live, fields }: Change, objects: ReadonlyMap<string, KubeObject>): string[] {
  if (isClaim(wanted) && fields.length === 0) return [claimText(wanted)];
  if (!live) return [];
  const [old, now] = [contentsOf(live, objects), contentsOf(wanted, objects)];
  const named = [...new Set([...old.keys(), ...now.keys()])]
    .filter((name) => old.get(name) !== now.get(name))
    .map((name) => `${old.has(name) ? (now.has(name) ? '~' : '-') : '+'} ${name}`);
  const isCovered = ({ path }: ShownField) =>
    [VERSION_ANNOTATION, IMAGES_ANNOTATION, FILES_ANNOTATION].some((key) => path.endsWith(key)) ||
    /\.(envFrom|projected|command|args)\b/.test(path);
  const others = fields
    .filter((field) => !isCovered(field))
    .map((field) => ({
      ...field,
      path: field.path.replace('spec.jobTemplate.', '').replace('spec.template.spec.', ''),
    }));
  // Digests differ only at the end of a long name.
  const shown = (value: unknown) =>
    typeof value === 'string' ? value.replace(/(@sha256:\w{12})\w{52}$/, '$1') : value;
  const lines = [
    ...others.map(({ path, old: from, new: to }) => fieldLine({ path, old: shown(from), new: shown(to) })),
    ...named,
  ];
  return lines.length > MAX_FIELDS ? [...lines.slice(0, MAX_FIELDS), `and ${lines.length - MAX_FIELDS} more`] : lines;
}

/** ConfigMaps and Secrets appear as the variables and files of their workloads. */
export function changesText(
  { changed, obsolete }: Changes,
  existing: readonly KubeObject[],
  recreated: readonly KubeObject[] = [],
): string {
  const objects = new Map(
    [...existing, ...Array.from(changed.values(), ({ wanted }) => wanted)].map((one) => [identityOf(one), one]),
  );
  const lines = [
    ...[...changed]
      .filter(([, { wanted }]) => !isData(wanted))
      .flatMap(([identity, change]) => [
        `${change.live && change.fields.length > 0 ? 'update' : 'create'} ${identity}`,
        ...details(change, objects).map((line) => `    ${printable(line)}`),
      ]),
    ...recreated.map((object) => `recreate ${identityOf(object)}`),
    ...obsolete.filter((object) => !isData(object)).map((object) => `delete ${identityOf(object)}`),
  ];
  return lines.length > 0 ? `${lines.join('\n')}\n` : 'No changes.\n';
}
