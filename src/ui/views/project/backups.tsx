/** The backups of a project's namespace: make one now, rehearse a restore, or replace the data. */
import type { JSX } from 'preact';
import {
  BACKUP_ANNOTATION,
  isFinished,
  type BackupRestore,
  type BackupSchedule,
  type ListedBackup,
} from '../../../api/backups/resources.js';
import { restoreRequest } from '../../../api/backups/restore-request.js';
import type { Stored } from '../../../api/object.js';
import { compareText } from '../../../base/text-order.js';
import { useApp, useObjects } from '../../app.js';
import { BACKUP_RESTORES, BACKUP_SCHEDULES, NAMESPACES } from '../../kinds.js';
import { pathOf } from '../../model/kinds.js';
import { localTime } from '../../model/time.js';
import { NoSchedule, RUN_TONES } from '../../parts/backups.js';
import { Failure } from '../../parts/failure.js';
import { Dim, LocalTime, State } from '../../parts/small.js';

const SHOWN_RESTORES = 3;

interface Source {
  readonly namespace: string;
  readonly schedule: Stored<BackupSchedule>;
  readonly isRestoring: boolean;
}

export function ProjectBackups({ namespace }: { readonly namespace: string }): JSX.Element {
  const { all, complete, failure } = useObjects(BACKUP_SCHEDULES);
  const restores = useObjects(BACKUP_RESTORES)
    .all.value.filter(({ spec }) => [spec.namespace, spec.toNamespace].includes(namespace))
    .sort((a, b) => compareText(b.metadata.creationTimestamp, a.metadata.creationTimestamp));
  // The kind is installed with the first schedule.
  if (failure.value?.code === 404 || (complete.value && all.value.length === 0)) return <NoSchedule />;
  if (failure.value) return <Failure failure={failure.value} />;
  if (!complete.value) return <div class="empty">Loading …</div>;
  const isRestoring = !restores.every(isFinished);
  return (
    <>
      {restores.slice(0, SHOWN_RESTORES).map((one) => (
        <Restore key={one.metadata.uid} restore={one} />
      ))}
      {all.value.map((one) => (
        <Schedule key={one.metadata.uid} namespace={namespace} schedule={one} isRestoring={isRestoring} />
      ))}
    </>
  );
}

function Schedule(source: Source): JSX.Element {
  const { api, clock, dialogue } = useApp();
  const { metadata, status: { lastRun, invalid, backups = [], unsaved = [] } = {} } = source.schedule;
  const backUp = () =>
    dialogue.act('A backup of the whole cluster is requested', () =>
      api.request(pathOf(BACKUP_SCHEDULES, '', metadata.name), {
        method: 'PATCH',
        type: 'application/merge-patch+json',
        body: { metadata: { annotations: { [BACKUP_ANNOTATION.run]: String(clock.nowMs()) } } },
      }),
    );
  const missing = unsaved.filter(({ namespace }) => namespace === source.namespace).map(({ what }) => what);
  const isBlocked = invalid !== undefined || lastRun?.result === 'Running';
  return (
    <section class="card report">
      <div class="bar">
        <h2>Schedule {metadata.name}</h2>
        {lastRun && <State tone={RUN_TONES[lastRun.result]}>{lastRun.result.toLowerCase()}</State>}
        <Dim>{invalid ?? lastRun?.message}</Dim>
        <button type="button" class="end" disabled={isBlocked} onClick={() => void backUp()}>
          Back up now
        </button>
      </div>
      {missing.length > 0 ? <p class="notice">The last backup does not hold {missing.join(', ')}.</p> : undefined}
      <ul class="rows" aria-label={`Backups of ${metadata.name}`}>
        {backups
          .toSorted((a, b) => compareText(b.time, a.time))
          .map((one) => (
            <Backup key={one.id} {...source} backup={one} />
          ))}
      </ul>
    </section>
  );
}

/** A copy in a namespace that exists would be mixed with what is there. */
function freeName(namespace: string, taken: readonly Stored[]): string {
  const names = new Set(taken.map(({ metadata }) => metadata.name));
  for (let number = 1; ; number++) {
    const name = `${namespace.slice(0, 50)}-copy${number === 1 ? '' : `-${number}`}`;
    if (!names.has(name)) return name;
  }
}

function Backup({ namespace, schedule, isRestoring, backup }: Source & { readonly backup: ListedBackup }): JSX.Element {
  const { api, dialogue } = useApp();
  const namespaces = useObjects(NAMESPACES);
  const { id, time, complete, problemsIn } = backup;
  // Several clusters can share a repository.
  const { backups, lastGoodBackup } = schedule.status ?? {};
  const isOwn = (backups?.find((one) => one.id === lastGoodBackup) ?? backup).cluster === backup.cluster;
  const isSound = complete && problemsIn === undefined;
  const state = `${complete ? 'complete' : 'incomplete'}${isOwn ? '' : ', but of another cluster'}${problemsIn ? `, with problems in ${problemsIn}` : ''}`;
  async function restore(toNamespace: string, title: string, yes: string, ...effects: string[]): Promise<void> {
    if (!(await dialogue.ask(title, [`The backup of ${localTime(time)} is ${state}.`, ...effects], yes))) return;
    const spec = { target: schedule.spec.target, backup: id, namespace, toNamespace };
    const body = restoreRequest(spec, toNamespace === namespace);
    await dialogue.act('The restore has begun', () =>
      api.request(pathOf(BACKUP_RESTORES, ''), { method: 'POST', body }),
    );
  }
  const copy = (name: string) =>
    restore(
      name,
      `Restore a copy of ${namespace}?`,
      'Restore a copy',
      `It is restored into the new namespace ${name}. What would share data or host names with ${namespace} stays stopped.`,
      'The copy still reaches the outside servers that its settings name, such as a mail server.',
    );
  const replace = () =>
    restore(
      namespace,
      `Replace the data of ${namespace}?`,
      'Replace the data',
      `All workloads of the namespace ${namespace} stop, and start again without what was written since the backup.`,
      "Today's volumes go to the trash, and included paths of machines are renamed.",
    );
  return (
    <li>
      <span title={id}>
        <LocalTime at={time} />
      </span>
      <State tone={isSound ? 'good' : 'bad'}>{state}</State>
      <span class="buttons">
        <button
          type="button"
          disabled={isRestoring || !namespaces.complete.value}
          onClick={() => void copy(freeName(namespace, namespaces.all.value))}
        >
          Restore a copy
        </button>
        <button type="button" disabled={isRestoring} onClick={() => void replace()}>
          Replace the data
        </button>
      </span>
    </li>
  );
}

function Restore({ restore }: { readonly restore: Stored<BackupRestore> }): JSX.Element {
  const { metadata, spec, status: { phase, message = 'starting', warnings = [] } = {} } = restore;
  const [tone, state] = !isFinished(restore)
    ? (['busy', 'running'] as const)
    : phase === 'Failed'
      ? (['bad', 'failed'] as const)
      : (['good', 'done'] as const);
  return (
    <section class="card report" aria-label={`Restore ${metadata.name}`} aria-live="polite">
      <div class="bar">
        <h2>Restore into {spec.toNamespace ?? spec.namespace}</h2>
        <State tone={tone}>{state}</State>
        <Dim>
          <LocalTime at={metadata.creationTimestamp ?? ''} />
        </Dim>
      </div>
      <pre class="output">{[message, ...warnings.map((one) => `Warning: ${one}`)].join('\n')}</pre>
    </section>
  );
}
