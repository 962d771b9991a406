/**
 * The ConfigMap that tells `skein up` that a Compose project is a restored copy. The project's files still describe the
 * original, so each deployment has to be separated from it again. `down` leaves the record, as it leaves the data.
 * Pure.
 */
import type { KubeObject } from '../object.js';
import { PROJECT_LABEL } from '../skein/compose-labels.js';
import type { ConfigMap } from '../types/core-v1.js';
import type { ClaimedPath } from './host-paths.js';
import { BACKUP_ANNOTATION } from './resources.js';

export interface CopyRecord {
  /** The namespaces that it descends from. The list is empty once the user has let the copy act for them. */
  readonly originals: readonly string[];
  readonly paths: readonly ClaimedPath[];
}

/** `project` is the value of the project's label. */
export const copyRecordName = (project: string): string => `${project}.restored-copy`;

export const readCopyRecord = ({ metadata, data = {} }: ConfigMap): CopyRecord => ({
  originals: metadata.annotations?.[BACKUP_ANNOTATION.copyOf]?.split(',').filter(Boolean) ?? [],
  paths: Object.entries(data).map(([claim, path]) => ({ claim, path })),
});

export const releaseCommand = (namespace: string, project: string): string =>
  `kubectl -n ${namespace} annotate configmap ${copyRecordName(project)} ${BACKUP_ANNOTATION.copyOf}-`;

/** A project that is down and has no claims has left only the record of its machines. */
const projectOf = ({ kind, metadata: { labels, name = '' } }: KubeObject) =>
  labels?.[PROJECT_LABEL] ??
  (kind === 'ConfigMap' ? /^([a-z\d-]+)\.(?:machines|restored-copy)$/.exec(name)?.[1] : undefined);

/**
 * Returns the records of the projects among `objects`, by name. The copy of a copy inherits its record. It has none if
 * it returns to the namespace of an original, whose files are then true again.
 */
export function copyRecordsFor(
  objects: readonly KubeObject[],
  { from, to }: { readonly from: string; readonly to: string },
  paths: readonly ClaimedPath[],
): Map<string, ConfigMap | undefined> {
  const maps = new Map(objects.filter(({ kind }) => kind === 'ConfigMap').map((one) => [one.metadata.name, one]));
  const names = new Set(objects.flatMap((one) => projectOf(one) ?? []).map(copyRecordName));
  return new Map(
    Array.from(names, (name) => {
      const earlier = readCopyRecord(maps.get(name) ?? { metadata: {} });
      const annotations = { [BACKUP_ANNOTATION.copyOf]: [...earlier.originals, from].join() };
      const data = Object.fromEntries([...earlier.paths, ...paths].map(({ claim, path }) => [claim, path]));
      const record = { apiVersion: 'v1', kind: 'ConfigMap', metadata: { namespace: to, name, annotations }, data };
      return [name, earlier.originals.includes(to) ? undefined : record];
    }),
  );
}
