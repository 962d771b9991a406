/** Everything that the API serves, custom kinds too: any object with its text, its past and its events. */
import type { JSX } from 'preact';
import { useEffect, useMemo, useState } from 'preact/hooks';
import type { KubeObject, Stored } from '../../api/object.js';
import { useApp, useObjects } from '../app.js';
import { matches } from '../model/filter.js';
import { pathOf, type KindOf } from '../model/kinds.js';
import type { Served } from '../net/discovery.js';
import { Detail, Missing } from '../parts/detail.js';
import { Events } from '../parts/events.js';
import { Failure } from '../parts/failure.js';
import { useDocuments } from '../parts/lazy.js';
import { ListPage, useFilter } from '../parts/list-page.js';
import { ObjectPast } from '../parts/history.js';
import { Age, Dim } from '../parts/small.js';
import { Table, type Column } from '../parts/table.js';
import { Tabs } from '../parts/tabs.js';
import { NONE, objectHref } from '../places.js';
import { hrefTo } from '../router.js';
import { useAllowed } from '../parts/use-allowed.js';
import { deleteSeen } from '../net/seen.js';

/** Returns undefined until the API has responded, and an error if discovery fails. */
function useKinds(): readonly Served[] | Error | undefined {
  const { discovery } = useApp();
  const [kinds, setKinds] = useState<readonly Served[] | Error | undefined>(undefined);
  useEffect(() => {
    discovery.kinds().then(setKinds, (error: Error) => setKinds(error));
  }, [discovery]);
  return kinds;
}

const KIND_COLUMNS: readonly Column<Served>[] = [
  { title: 'Kind', width: 'minmax(12rem, 1fr)', cell: ({ kind }) => kind, by: ({ kind }) => kind },
  {
    title: 'Group',
    width: 'minmax(12rem, 1fr)',
    cell: ({ group, version }) => <Dim>{group === '' ? version : `${group}/${version}`}</Dim>,
    by: ({ group }) => group,
  },
  {
    title: 'Resource',
    width: 'minmax(10rem, 1fr)',
    small: 'hide',
    cell: ({ resource }) => resource,
    by: ({ resource }) => resource,
  },
];

export function Kinds(): JSX.Element {
  const kinds = useKinds();
  const filter = useFilter();
  const shown = Array.isArray(kinds)
    ? (kinds as readonly Served[]).filter(
        ({ preferred, verbs, kind, group, resource }) =>
          preferred &&
          verbs.includes('list') &&
          verbs.includes('watch') &&
          matches(filter, { metadata: { name: kind } }, [group, resource]),
      )
    : [];
  return (
    <ListPage
      title="Objects"
      count={shown.length}
      loading={kinds === undefined}
      failure={kinds instanceof Error ? kinds : undefined}
      hint="kind or group"
    >
      <Table
        label="Kinds"
        items={shown}
        columns={KIND_COLUMNS}
        keyOf={({ group, resource }) => `${group}/${resource}`}
        hrefOf={({ group, version, resource }) => hrefTo('objects', group || NONE, version, resource)}
        empty="No kind matches."
      />
    </ListPage>
  );
}

/** The kind that a part of an address names. */
function useKind(group: string, version: string, resource: string): Served | Error | undefined {
  const { discovery } = useApp();
  const [kind, setKind] = useState<Served | Error | undefined>(undefined);
  useEffect(() => {
    const wanted = { group: group === NONE ? '' : group, resource, ...(version === NONE ? {} : { version }) };
    discovery.find(wanted).then(setKind, (error: Error) => setKind(error));
  }, [discovery, group, version, resource]);
  return kind;
}

export function ObjectsOfKind(place: {
  readonly group: string;
  readonly version: string;
  readonly resource: string;
}): JSX.Element {
  const kind = useKind(place.group, place.version, place.resource);
  if (kind === undefined) return <div class="empty">Loading …</div>;
  return kind instanceof Error ? <Failure failure={kind} /> : <ObjectList kind={kind} />;
}

function ObjectList({ kind }: { readonly kind: Served }): JSX.Element {
  const found = useObjects(kind as KindOf<KubeObject>);
  const filter = useFilter();
  const all = found.all.value;
  const shown = useMemo(() => all.filter((object) => matches(filter, object)), [all, filter]);
  const columns: readonly Column<Stored>[] = [
    {
      title: 'Name',
      width: 'minmax(14rem, 3fr)',
      cell: ({ metadata }) => metadata.name,
      by: ({ metadata }) => metadata.name,
    },
    ...(kind.namespaced
      ? [
          {
            title: 'Namespace',
            width: 'minmax(8rem, 1fr)',
            cell: ({ metadata }: KubeObject) => metadata.namespace,
            by: ({ metadata }: KubeObject) => metadata.namespace ?? '',
          },
        ]
      : []),
    {
      title: 'Age',
      width: '5rem',
      end: true,
      cell: ({ metadata }) => <Age at={metadata.creationTimestamp} />,
      by: ({ metadata }) => -Date.parse(metadata.creationTimestamp ?? ''),
    },
  ];
  return (
    <ListPage
      title={kind.kind}
      count={shown.length}
      loading={!found.complete.value}
      failure={found.failure.value}
      hint="name or label=value"
    >
      <Table
        label={kind.kind}
        items={shown}
        columns={columns}
        keyOf={({ metadata }) => metadata.uid ?? `${metadata.namespace}/${metadata.name}`}
        hrefOf={({ metadata }) =>
          objectHref(kind.group, kind.version, kind.resource, metadata.namespace ?? '', metadata.name)
        }
        empty={filter === '' ? `There is no ${kind.kind}.` : 'Nothing matches.'}
      />
    </ListPage>
  );
}

interface ObjectPlace {
  readonly group: string;
  readonly version: string;
  readonly resource: string;
  readonly namespace: string;
  readonly name: string;
}

export function ObjectPage(place: ObjectPlace): JSX.Element {
  const kind = useKind(place.group, place.version, place.resource);
  if (kind === undefined) return <div class="empty">Loading …</div>;
  if (kind instanceof Error) return <Failure failure={kind} />;
  return <OneObject kind={kind} namespace={place.namespace === NONE ? '' : place.namespace} name={place.name} />;
}

function OneObject({
  kind,
  namespace,
  name,
}: {
  readonly kind: Served;
  readonly namespace: string;
  readonly name: string;
}): JSX.Element {
  const app = useApp();
  const documents = useDocuments();
  const query = `fieldSelector=${encodeURIComponent(`metadata.name=${name}`)}`;
  const found = useObjects(kind as KindOf<KubeObject>, { namespace, query });
  const [mayEdit, mayDelete] = [useAllowed('patch', kind, namespace), useAllowed('delete', kind, namespace)];
  const [bare] = found.all.value;
  // Items of a list do not say what they are.
  const object = bare && {
    apiVersion: kind.group === '' ? kind.version : `${kind.group}/${kind.version}`,
    ...bare,
    kind: kind.kind,
  };
  const path = pathOf(kind, namespace, name);
  const text = documents && object ? documents.yamlOf(object) : '';
  const remove = async () => {
    if (
      !bare ||
      !(await app.dialogue.ask(`Delete ${kind.kind} ${name}?`, ['Its dependents are deleted too.'], 'Delete'))
    )
      return;
    await app.dialogue.act(`${name} is being deleted`, () => deleteSeen(app.api, path, bare));
  };
  const edit = () => {
    app.draft.value = app.opened.value = documents && object ? documents.draftOf(object) : '';
    app.router.go('#/apply');
  };
  return (
    <Detail
      up={{ href: hrefTo('objects', kind.group || NONE, kind.version, kind.resource), title: kind.kind }}
      name={name}
      actions={
        object ? (
          <>
            {mayEdit ? (
              <button type="button" disabled={text === ''} onClick={edit}>
                Edit
              </button>
            ) : undefined}
            {mayDelete ? (
              <button type="button" onClick={() => void remove()}>
                Delete
              </button>
            ) : undefined}
          </>
        ) : undefined
      }
    >
      <Tabs
        label={`About the ${kind.kind}`}
        tabs={[
          {
            id: 'now',
            title: 'Current',
            show: () =>
              object ? (
                <pre class="document" tabIndex={0} aria-label="Text">
                  {text}
                </pre>
              ) : (
                <Missing what={`${kind.kind} ${name}`} complete={found.complete.value} failure={found.failure.value} />
              ),
          },
          { id: 'past', title: 'History', show: () => <ObjectPast path={path} /> },
          { id: 'events', title: 'Events', show: () => <Events of={{ kind: kind.kind, namespace, name }} /> },
        ]}
      />
    </Detail>
  );
}
