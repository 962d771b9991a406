/** The stored record of how far the cluster's objects are migrated (ADR 20). Pure. */
import type { DeepReadonly } from '../object.js';
import type { ConfigMap } from '../types/core-v1.js';

export const LEVEL_NAMESPACE = 'kube-system';
export const LEVEL_NAME = 'skein-level';

/** How long an upgraded cluster can go back to the release before. */
export const ROLLBACK_DAYS = 7;
export const ROLLBACK_MS = ROLLBACK_DAYS * 24 * 3_600_000;

export interface LevelRecord {
  /** All migrations up to this level have run. */
  readonly level: number;
  /** The number of the last migration that has run. */
  readonly migration: number;
  /** When the level rises, in RFC 3339. It is set while every machine is upgraded. */
  readonly rollbackUntil?: string | undefined;
  /** Why the next migration failed. */
  readonly failure?: string | undefined;
}

/** What `skein status` says of an upgrade that is not finished. */
export interface UpgradeProgress extends LevelRecord {
  /** The level to which it leads. */
  readonly target: number;
  /** The machines and runners that have yet to be upgraded. */
  readonly waitingFor: readonly string[];
  /** False once the store has a format that the release before cannot read. */
  readonly canGoBack: boolean;
}

type Noted = DeepReadonly<ConfigMap> | undefined;

/** A cluster without the record has the first level. */
export const levelIn = (map: Noted): number => Number(map?.data?.['level']) || 1;

export const levelRecordIn = (map: Noted): LevelRecord => ({
  level: levelIn(map),
  migration: Number(map?.data?.['migration']) || 0,
  rollbackUntil: map?.data?.['rollbackUntil'],
  failure: map?.data?.['failure'],
});

/** Only a majority changes the record, so no merge takes a level back. */
export const levelConfigMap = (record: LevelRecord, before: Noted): ConfigMap => ({
  apiVersion: 'v1',
  kind: 'ConfigMap',
  metadata: {
    namespace: LEVEL_NAMESPACE,
    name: LEVEL_NAME,
    annotations: { 'skein.dev/partition': 'majority' },
    ...(before?.metadata.resourceVersion !== undefined && { resourceVersion: before.metadata.resourceVersion }),
  },
  data: Object.fromEntries(
    Object.entries(record).flatMap(([key, value]) => (value === undefined ? [] : [[key, String(value)]])),
  ),
});
