/**
 * The record of a rewind that has begun. It is written before anything stops, so that a command which was interrupted
 * returns to the same points when it is repeated, and starts what it has stopped.
 */
import * as z from 'zod';
import type { ConfigMap } from '../../api/types/core-v1.js';
import { objectName, parseNote } from '../translate/names.js';
import { refuse } from './environment.js';
import type { ProjectClient } from './project-client.js';

const recordSchema = z.object({
  /** The point that today's data becomes, and the mark of the version that ran on it. */
  atMs: z.number(),
  mark: z.string(),
  targets: z.array(z.object({ claim: z.string(), uid: z.string(), toMs: z.number() })).readonly(),
  /** The uids of the project's workloads that the rewind stops. */
  services: z.array(z.string()),
  /** The other workloads, each with the patch that starts it. */
  others: z.array(z.object({ resource: z.string(), name: z.string(), uid: z.string(), start: z.looseObject({}) })),
  /** The version that `rollback --data` returns to. */
  version: z.object({ time: z.string(), isLast: z.boolean() }).optional(),
  isUndo: z.boolean().optional(),
  /** The volumes have the data of the points, and workloads may have written to them since. */
  isRewound: z.boolean(),
});

export type RewindRecord = z.infer<typeof recordSchema>;

const objectFor = ({ project, namespace }: ProjectClient): ConfigMap => ({
  apiVersion: 'v1',
  kind: 'ConfigMap',
  metadata: { name: `${objectName(project)}.rewind`, namespace },
});

/** A record that a backup has brought back is about claims that no longer exist, and does not count. */
export async function readRewind(client: ProjectClient): Promise<RewindRecord | undefined> {
  const found = (await client.find(objectFor(client))) as ConfigMap | undefined;
  const record = recordSchema.safeParse(parseNote(found?.data?.['record'])).data;
  for (const { claim, uid } of record?.targets ?? [])
    if ((await client.find({ kind: 'PersistentVolumeClaim', metadata: { name: claim } }))?.metadata.uid === uid)
      return record;
  return undefined;
}

export async function writeRewind(client: ProjectClient, record: RewindRecord): Promise<void> {
  const object: ConfigMap = { ...objectFor(client), data: { record: JSON.stringify(record) } };
  await client.apply(object);
}

export async function forgetRewind(client: ProjectClient): Promise<void> {
  const found = await client.find(objectFor(client));
  if (found) await client.discard(found);
}

export function unfinishedText({ version, isUndo }: RewindRecord): string {
  const command = version ? 'skein rollback --data' : 'skein rewind';
  const advice = isUndo ? 'skein rewind --undo' : `${command}, or take it back with skein rewind --undo`;
  return `a rewind of this project was interrupted; finish it with ${advice}`;
}

/** Some volumes may have been rewound and others not, so nothing may start on them. */
export async function refuseDuringRewind(client: ProjectClient): Promise<void> {
  const record = await readRewind(client);
  refuse(record ? [unfinishedText(record)] : []);
}
