import type { JSX } from 'preact';
import { useMemo } from 'preact/hooks';
import type { Stored } from '../../api/object.js';
import type { Pod } from '../../api/types/core-v1.js';
import { useObjects } from '../app.js';
import { PODS } from '../kinds.js';
import { matches } from '../model/filter.js';
import { podState } from '../model/pod-state.js';
import { ListPage, useFilter } from '../parts/list-page.js';
import { Age, Dim, State } from '../parts/small.js';
import { Table, type Column } from '../parts/table.js';
import { hrefTo } from '../router.js';

export const podHref = ({ metadata }: Stored<Pod>): string => hrefTo('pods', metadata.namespace, metadata.name);

export const POD_COLUMNS: readonly Column<Stored<Pod>>[] = [
  {
    title: 'Name',
    width: 'minmax(14rem, 2.4fr)',
    cell: ({ metadata }) => (
      <span class="tail">
        <bdi>{metadata.name}</bdi>
      </span>
    ),
    by: ({ metadata }) => metadata.name,
  },
  {
    title: 'State',
    width: 'minmax(13rem, 1.8fr)',
    small: 'side',
    cell: (pod) => {
      const { text, tone } = podState(pod);
      return <State tone={tone}>{text}</State>;
    },
    by: (pod) => podState(pod).text,
  },
  {
    title: 'Ready',
    width: '4.5rem',
    end: true,
    cell: (pod) => {
      const { ready, containers } = podState(pod);
      return `${ready}/${containers}`;
    },
    by: (pod) => podState(pod).ready,
  },
  {
    title: 'Restarts',
    width: '5.5rem',
    end: true,
    small: 'hide',
    cell: (pod) => podState(pod).restarts || <Dim>0</Dim>,
    by: (pod) => podState(pod).restarts,
  },
  {
    title: 'Node',
    width: 'minmax(5rem, 1fr)',
    cell: ({ spec }) => spec?.nodeName ?? <Dim>none</Dim>,
    by: ({ spec }) => spec?.nodeName ?? '',
  },
  {
    title: 'Namespace',
    width: 'minmax(6rem, 1fr)',
    cell: ({ metadata }) => metadata.namespace,
    by: ({ metadata }) => metadata.namespace,
  },
  {
    title: 'Age',
    width: '5rem',
    end: true,
    cell: ({ metadata }) => <Age at={metadata.creationTimestamp} />,
    by: ({ metadata }) => -Date.parse(metadata.creationTimestamp ?? ''),
  },
];

export function Pods(): JSX.Element {
  const pods = useObjects(PODS);
  const filter = useFilter();
  const all = pods.all.value;
  const shown = useMemo(
    () => all.filter((pod) => matches(filter, pod, [podState(pod).text, pod.spec?.nodeName ?? ''])),
    [all, filter],
  );
  return (
    <ListPage
      title="Pods"
      count={shown.length}
      loading={!pods.complete.value}
      failure={pods.failure.value}
      hint="name, state, node or label=value"
    >
      <Table
        label="Pods"
        items={shown}
        columns={POD_COLUMNS}
        keyOf={({ metadata }) => metadata.uid}
        hrefOf={podHref}
        empty={filter === '' ? 'No pods run here yet.' : 'No pod matches.'}
      />
    </ListPage>
  );
}
