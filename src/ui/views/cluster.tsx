/** What only skein has: peers without a master, their roles, and splits as they happen. */
import type { JSX } from 'preact';
import { useApp } from '../app.js';
import { roleText } from '../model/cluster-changes.js';
import type { ClusterState, Peer } from '../model/cluster-state.js';
import { durationText } from '../model/time.js';
import { Backups } from '../parts/backups.js';
import { Failure } from '../parts/failure.js';
import { Flight } from '../parts/flight.js';
import { Paths } from '../parts/paths.js';
import { Problems } from '../parts/problem.js';
import { Protections } from '../parts/protections.js';
import { Age, Dim, State } from '../parts/small.js';
import { Table, type Column } from '../parts/table.js';
import { useProblems } from '../problems.js';
import { hrefTo } from '../router.js';

export function Cluster(): JSX.Element {
  const { cluster } = useApp();
  const state = cluster.state.value;
  const failure = cluster.failure.value;
  return (
    <>
      <header class="page">
        <h1>Cluster</h1>
        {state ? <span class="count">{summaryOf(state)}</span> : undefined}
      </header>
      {state ? <Shown state={state} /> : failure ? <Failure failure={failure} /> : <div class="empty">Loading …</div>}
    </>
  );
}

function summaryOf({ parts, missing, peers }: ClusterState): string {
  const whole = `${peers.length} peer${peers.length === 1 ? '' : 's'}`;
  if (parts.length > 1) return `${whole} in ${parts.length} parts`;
  return missing.length > 0 ? `${whole}, ${missing.length} unreachable` : `${whole}, together`;
}

function Shown({ state }: { readonly state: ClusterState }): JSX.Element {
  const { happenings } = useApp().cluster;
  const { parts, peers } = state;
  const problems = useProblems().value?.items ?? [];
  return (
    <>
      {parts.length > 1 ? (
        <div class="notice" role="alert">
          <strong>The cluster is partitioned.</strong> Each partition accepts writes. When they reconnect, the changes
          are merged, and <a href="#/conflicts">what was overridden</a> is kept with both values.
        </div>
      ) : undefined}
      <Problems items={problems.filter(({ about }) => about.namespace === '')} />
      <Flight state={state} />
      <Table
        label="Peers"
        items={peers}
        columns={columnsOf(state)}
        keyOf={({ id }) => id}
        hrefOf={({ name }) => hrefTo('nodes', name)}
        empty=""
      />
      <Backups />
      <Paths />
      <Protections />
      <h2 class="section">What happened</h2>
      {happenings.value.length === 0 ? (
        <p class="quiet">Nothing has changed since this page was opened.</p>
      ) : (
        <ol class="events plain" aria-live="polite">
          {happenings.value.map(({ id, at, text }) => (
            <li key={id}>
              <Age at={at} />
              <span>{text}</span>
            </li>
          ))}
        </ol>
      )}
    </>
  );
}

function columnsOf({ parts, missing }: ClusterState): readonly Column<Peer>[] {
  const partOf = (name: string) => parts.findIndex(({ members }) => members.includes(name));
  const lost = new Set(missing.map(({ name }) => name));
  const rolesOf = (name: string): string =>
    parts
      .flatMap(({ leader, roles }) => [
        ...(leader === name ? ['orders the writes'] : []),
        ...(roles[name] ?? []).map(roleText),
      ])
      .join(', ');
  return [
    { title: 'Peer', width: 'minmax(6rem, 0.7fr)', cell: ({ name }) => name, by: ({ name }) => name },
    {
      title: 'State',
      width: 'minmax(8rem, 0.7fr)',
      small: 'side',
      cell: ({ name, liveness, sinceMs }) =>
        lost.has(name) ? (
          <State tone="bad">{`unreachable for ${durationText(sinceMs)}`}</State>
        ) : liveness === 'suspect' ? (
          <State tone="busy">silent</State>
        ) : (
          <State tone="good">{parts.length > 1 ? `in partition ${partOf(name) + 1}` : 'here'}</State>
        ),
    },
    {
      title: 'Does',
      width: 'minmax(20rem, 3fr)',
      cell: ({ name }) => (lost.has(name) ? <Dim>takes no part</Dim> : rolesOf(name) || <Dim>stands by</Dim>),
    },
    {
      title: 'API',
      width: 'minmax(9rem, 1fr)',
      small: 'hide',
      cell: ({ address, apiPort }) => (address ? `${address}:${apiPort ?? 6443}` : ''),
    },
    { title: 'Version', width: 'minmax(6rem, 1fr)', small: 'hide', cell: ({ version }) => <Dim>{version}</Dim> },
  ];
}
