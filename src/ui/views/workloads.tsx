import type { JSX } from 'preact';
import { useMemo } from 'preact/hooks';
import { useApp } from '../app.js';
import { matches } from '../model/filter.js';
import type { Stored } from '../../api/object.js';
import { imagesOf, templateOf, workloadState, type WorkloadObject } from '../../api/summaries/workload-state.js';
import { ListPage, useFilter } from '../parts/list-page.js';
import { Age, Dim, State } from '../parts/small.js';
import { Table, type Column } from '../parts/table.js';
import { hrefTo } from '../router.js';
import { judgedState, useWorkloads } from '../workloads.js';
import { useProblems } from '../problems.js';

/** `registry.example/team/web:1.2` → `web:1.2`. */
const shortImage = (image: string) =>
  image
    .split('/')
    .at(-1)
    ?.replace(/@sha256:(.{8}).*/, '@$1…') ?? image;

function StateOf({ object }: { readonly object: Stored<WorkloadObject> }): JSX.Element {
  const { text, tone } = judgedState(object, useProblems().value?.items);
  return <State tone={tone}>{text}</State>;
}

const COLUMNS: readonly Column<Stored<WorkloadObject>>[] = [
  {
    title: 'Name',
    width: 'minmax(12rem, 2.2fr)',
    cell: ({ metadata }) => metadata.name,
    by: ({ metadata }) => metadata.name,
  },
  {
    title: 'State',
    width: 'minmax(8rem, 1fr)',
    small: 'side',
    cell: (object) => <StateOf object={object} />,
    by: (object) => workloadState(object).text,
  },
  {
    title: 'Ready',
    width: '5rem',
    end: true,
    cell: (object) => {
      const { ready, wanted } = workloadState(object);
      return object.kind === 'CronJob' ? <Dim>–</Dim> : `${ready}/${wanted}`;
    },
    by: (object) => workloadState(object).ready,
  },
  { title: 'Kind', width: '7rem', cell: ({ kind }) => <Dim>{kind}</Dim>, by: ({ kind }) => kind },
  {
    title: 'Images',
    width: 'minmax(8rem, 1.6fr)',
    small: 'hide',
    cell: (object) => {
      const images = imagesOf(templateOf(object));
      return <span title={images.join('\n')}>{images.map(shortImage).join(', ')}</span>;
    },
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
    small: 'hide',
    cell: ({ metadata }) => <Age at={metadata.creationTimestamp} />,
    by: ({ metadata }) => -Date.parse(metadata.creationTimestamp ?? ''),
  },
];

export function Workloads(): JSX.Element {
  const { objects, complete, failure } = useWorkloads();
  const { namespace } = useApp();
  const filter = useFilter();
  const shown = useMemo(
    () =>
      objects.filter(
        (object) =>
          // What a CronJob makes is shown with it.
          !(object.kind === 'Job' && object.metadata.ownerReferences?.some(({ kind }) => kind === 'CronJob')) &&
          matches(filter, object, [object.kind, workloadState(object).text, ...imagesOf(templateOf(object))]),
      ),
    [objects, filter],
  );
  return (
    <ListPage
      title="Workloads"
      count={shown.length}
      loading={!complete}
      failure={failure}
      hint="name, kind, state, image"
    >
      <Table
        label="Workloads"
        items={shown}
        columns={COLUMNS}
        keyOf={({ metadata }) => metadata.uid}
        hrefOf={({ kind, metadata }) => hrefTo('workloads', kind, metadata.namespace, metadata.name)}
        empty={
          filter === '' ? `Nothing runs ${namespace.value ? 'in this namespace' : 'here'} yet.` : 'No workload matches.'
        }
      />
    </ListPage>
  );
}
