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

/** It is for the whole namespace, because the same files can be deployed under any project name. */
export const COPY_RECORD = 'skein.restored-copy';

export const readCopyRecord = ({ metadata, data = {} }: ConfigMap): CopyRecord => ({
  originals: metadata.annotations?.[BACKUP_ANNOTATION.copyOf]?.split(',').filter(Boolean) ?? [],
  paths: Object.entries(data).map(([claim, path]) => ({ claim, path })),
});

export const releaseCommand = (namespace: string): string =>
  `kubectl -n ${namespace} annotate configmap ${COPY_RECORD} ${BACKUP_ANNOTATION.copyOf}-`;

export const isCopyRecord = ({ kind, metadata }: KubeObject): boolean =>
  kind === 'ConfigMap' && metadata.name === COPY_RECORD;

/** A project that is down and has no claims has left only the record of its machines. */
const isOfProject = ({ kind, metadata: { labels, name = '' } }: KubeObject) =>
  labels?.[PROJECT_LABEL] !== undefined || (kind === 'ConfigMap' && name.endsWith('.machines'));

/**
 * Returns the record for a copy of `objects`, unless they have no project. The copy of a copy inherits its record. If
 * it returns to the namespace of one of its originals, it replaces that one, and is still a copy of the earlier ones.
 */
export function copyRecordFor(
  objects: readonly KubeObject[],
  { from, to }: { readonly from: string; readonly to: string },
  paths: readonly ClaimedPath[],
): ConfigMap | undefined {
  const inherited = objects.find(isCopyRecord);
  if (!inherited && !objects.some(isOfProject)) return undefined;
  const earlier = readCopyRecord(inherited ?? { metadata: {} });
  const line = [...earlier.originals, from, to];
  const annotations = { [BACKUP_ANNOTATION.copyOf]: line.slice(0, line.indexOf(to)).join() };
  const data = Object.fromEntries([...earlier.paths, ...paths].map(({ claim, path }) => [claim, path]));
  return { apiVersion: 'v1', kind: 'ConfigMap', metadata: { namespace: to, name: COPY_RECORD, annotations }, data };
}
