/** What the commands leave stopped in a restored copy of a project, and how they explain it. */
import { COPY_RECORD, readCopyRecord, releaseCommand, type CopyRecord } from '../../../api/backups/copy-record.js';
import type { KubeObject } from '../../../api/object.js';
import type { ServicePlan } from '../../translate/translate.js';
import { serviceOf } from '../plans/changes.js';
import type { ProjectClient } from '../project-client.js';

export async function readCopy(client: ProjectClient): Promise<CopyRecord | undefined> {
  const record = await client.find({ kind: 'ConfigMap', metadata: { name: COPY_RECORD } });
  return record && readCopyRecord(record);
}

/** Whether a command leaves the service alone unless the user names it. */
export const isLeftOut = ({ shared, workload }: ServicePlan): boolean =>
  shared !== undefined && (shared.length > 0 || workload.apiVersion === 'batch/v1');

export function sharingText(workload: KubeObject, shared: readonly string[]): string {
  const { namespace = '' } = workload.metadata;
  return (
    `${serviceOf(workload)} is not started in this restored copy: ${shared.join(', and ')}. Change that in the files. ` +
    `To let the copy take the original's place, run ${releaseCommand(namespace)}`
  );
}

export const leftOutText = ({ name, workload, shared = [] }: ServicePlan): string =>
  shared.length > 0
    ? sharingText(workload, shared)
    : `${name} is not run in this restored copy, where it would repeat the original's work; ` +
      `skein up -n ${workload.metadata.namespace} ${name} runs it`;

/** Why these services, which the user has named, cannot start. */
export const sharingTexts = (services: readonly ServicePlan[]): string[] =>
  services.filter(({ shared }) => shared?.length).map(leftOutText);
