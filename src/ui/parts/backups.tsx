/** The cluster's backup schedules, and how old their last good backups are. */
import type { JSX } from 'preact';
import type { BackupHealth } from '../../api/backups/summary.js';
import { useApp } from '../app.js';
import { Ago, Dim, State } from './small.js';
import { Table, type Column } from './table.js';

const ago = (at: string | undefined) => (at === undefined ? <Dim>none</Dim> : <Ago at={at} />);

export const RUN_TONES = { Running: 'busy', Succeeded: 'good', Incomplete: 'bad', Failed: 'bad' } as const;

const COLUMNS: readonly Column<BackupHealth>[] = [
  { title: 'Schedule', width: 'minmax(6rem, 1fr)', cell: ({ name }) => name, by: ({ name }) => name },
  {
    title: 'State',
    width: 'minmax(8rem, 1fr)',
    small: 'side',
    cell: ({ suspended, lastResult }) =>
      suspended || !lastResult ? (
        <Dim>{suspended ? 'suspended' : 'not run yet'}</Dim>
      ) : (
        <State tone={RUN_TONES[lastResult]}>{lastResult.toLowerCase()}</State>
      ),
  },
  { title: 'Last good backup', width: 'minmax(9rem, 1fr)', cell: ({ lastGoodTime }) => ago(lastGoodTime) },
  {
    title: 'Last good trial restore',
    width: 'minmax(11rem, 1fr)',
    small: 'hide',
    cell: ({ lastGoodTrialTime }) => ago(lastGoodTrialTime),
  },
];

export const NoSchedule = (): JSX.Element => (
  <p class="card quiet">
    No backup is scheduled. Set one up with <code>skein backup schedule</code>.
  </p>
);

/** Shows nothing to a user who may not see the cluster's status. */
export function Backups(): JSX.Element | null {
  const schedules = useApp().cluster.state.value?.backups;
  if (!schedules) return null;
  return (
    <>
      <h2 class="section">Backups</h2>
      {schedules.length === 0 ? (
        <NoSchedule />
      ) : (
        <Table label="Backups" items={schedules} columns={COLUMNS} keyOf={({ name }) => name} empty="" />
      )}
    </>
  );
}
