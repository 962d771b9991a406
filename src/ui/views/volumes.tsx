/** Where data is, how full its volume is, and what would be left of it after a loss. */
import type { ComponentChildren, JSX } from 'preact';
import { useMemo } from 'preact/hooks';
import type { KubeObject } from '../../api/object.js';
import { nodesToAsk, usedBytesOf } from '../../api/summaries/volume-use.js';
import { copiesText, volumeSummaries, type VolumeSummary } from '../../api/summaries/volumes.js';
import { bytesText } from '../../base/bytes-text.js';
import { useApp, useObjects } from '../app.js';
import { CLAIMS, LEASES, NODES, PODS, VOLUMES } from '../kinds.js';
import { matches } from '../model/filter.js';
import { pathOf } from '../model/kinds.js';
import { durationText } from '../model/time.js';
import type { Collection } from '../net/collection.js';
import { Backups } from '../parts/backups.js';
import { withLocalTimes } from '../model/time.js';
import { Detail, Missing } from '../parts/detail.js';
import { Events } from '../parts/events.js';
import { FailoverButton } from '../parts/failover.js';
import { ObjectPast } from '../parts/history.js';
import { ListPage, useFilter } from '../parts/list-page.js';
import { ProblemsIn } from '../parts/problem.js';
import { Ago, Dim, Facts, Link, Meter, State } from '../parts/small.js';
import { Table, type Column } from '../parts/table.js';
import { Tabs } from '../parts/tabs.js';
import { Trash } from '../parts/trash.js';
import { useFullness } from '../parts/use-nodes.js';
import { objectHref } from '../places.js';
import { isAbout } from '../problems.js';
import { hrefTo } from '../router.js';
import { NodeLink } from '../parts/node-link.js';
import { useAllowed } from '../parts/use-allowed.js';

type Row = VolumeSummary & { readonly usedBytes: number | undefined };

const known = <T extends KubeObject>({ all, complete }: Collection<T>) => (complete.value ? all.value : undefined);

export function useVolumes(namespace: string) {
  const claims = useObjects(CLAIMS, { namespace });
  const sources = {
    claims: claims.all.value,
    pods: known(useObjects(PODS, { namespace })),
    volumes: known(useObjects(VOLUMES, { namespace: '' })),
    leases: known(useObjects(LEASES, { namespace: 'kube-system' })),
    nodes: known(useObjects(NODES)),
    schedules: useApp().cluster.state.value?.backups,
  };
  const summaries = useMemo(() => volumeSummaries(sources, namespace), [namespace, ...Object.values(sources)]);
  const fullness = useFullness(nodesToAsk(summaries));
  const volumes = summaries.map((one): Row => ({ ...one, usedBytes: usedBytesOf(one, fullness) }));
  return { volumes, complete: claims.complete.value, failure: claims.failure.value };
}

const usage = ({ usedBytes, sizeBytes }: Row) =>
  usedBytes === undefined ? (
    <Dim>? of {bytesText(sizeBytes)}</Dim>
  ) : (
    <>
      <Meter part={usedBytes} of={sizeBytes} /> {bytesText(usedBytes)} <Dim>of {bytesText(sizeBytes)}</Dim>
    </>
  );

function Copies({ of }: { readonly of: Row }): JSX.Element {
  const { nowMs } = useApp();
  return <>{copiesText(of, (timeMs) => durationText(nowMs.value - timeMs))}</>;
}

const lastBackup = ({ backup }: Row) => (typeof backup === 'object' ? <Ago at={backup.time} /> : (backup ?? '-'));
const volumeHref = ({ volume = '' }: Row) => objectHref('', 'v1', VOLUMES.resource, '', volume);

const COLUMNS: readonly Column<Row>[] = [
  { title: 'Claim', width: 'minmax(7rem, 1.4fr)', cell: ({ name }) => name, by: ({ name }) => name },
  {
    title: 'State',
    width: '8rem',
    small: 'side',
    cell: ({ state, tone }) => <State tone={tone}>{state}</State>,
    by: ({ state }) => state,
  },
  {
    title: 'Used',
    width: 'minmax(11rem, 2fr)',
    cell: usage,
    by: ({ usedBytes = 0, sizeBytes }) => usedBytes / sizeBytes,
  },
  { title: 'Node', width: 'minmax(4rem, 0.8fr)', cell: ({ node = '-' }) => node, by: ({ node = '' }) => node },
  { title: 'Copies', width: 'minmax(8rem, 2fr)', small: 'hide', cell: (row) => <Copies of={row} /> },
  { title: 'Backup', width: '6rem', small: 'hide', cell: lastBackup },
  {
    title: 'Namespace',
    width: 'minmax(6rem, 1fr)',
    small: 'hide',
    cell: (one) => one.namespace,
    by: (one) => one.namespace,
  },
];

export const VolumeTable = ({
  volumes,
  empty,
}: {
  readonly volumes: readonly Row[];
  readonly empty: ComponentChildren;
}): JSX.Element => (
  <Table
    label="Volumes"
    items={volumes}
    columns={COLUMNS}
    keyOf={({ namespace, name, volume }) => `${namespace}/${name}/${volume}`}
    hrefOf={(one) => (one.hasClaim ? hrefTo('volumes', one.namespace, one.name) : volumeHref(one))}
    empty={empty}
  />
);

const useMayReadTrash = () => useAllowed('get', NODES, '', 'proxy');

export function Volumes(): JSX.Element {
  const mayReadTrash = useMayReadTrash();
  const chosen = useApp().namespace.value;
  const { volumes, complete, failure } = useVolumes(chosen);
  const filter = useFilter();
  const isShown = ({ namespace = '', name = '' } = {}, ...texts: string[]) =>
    (chosen === '' || namespace === chosen) && matches(filter, { metadata: { namespace, name } }, texts);
  const shown = volumes.filter((one) => isShown(one, one.state, one.node ?? ''));
  const empty = filter === '' ? 'There are no volumes.' : 'No volume matches.';
  return (
    <ListPage title="Volumes" count={shown.length} loading={!complete} failure={failure} hint="name, state or node">
      <Tabs
        label="About volumes"
        tabs={[
          { id: 'claims', title: 'Claims', show: () => <VolumeTable volumes={shown} empty={empty} /> },
          {
            id: 'trash',
            title: 'Trash',
            isHidden: !mayReadTrash,
            show: () => <Trash only={({ claim, reason }) => isShown(claim, reason)} />,
          },
        ]}
      />
      <Backups />
    </ListPage>
  );
}

export function VolumePage({ namespace, name }: { readonly namespace: string; readonly name: string }): JSX.Element {
  const { volumes, complete, failure } = useVolumes(namespace);
  const claim = useObjects(CLAIMS, { namespace }).all.value.find(({ metadata }) => metadata.name === name);
  const row = volumes.find((one) => one.hasClaim && one.name === name);
  const [mayReadTrash, mayReadVolumes] = [useMayReadTrash(), useAllowed('list', VOLUMES)];
  const up = { href: '#/volumes', title: 'Volumes' };
  if (!row)
    return (
      <Detail up={up} name={name}>
        <Missing what={`claim ${name} in ${namespace}`} complete={complete} failure={failure} />
      </Detail>
    );
  const pods = row.pods.map((pod) => (
    <a key={pod} href={hrefTo('pods', namespace, pod)}>
      {pod}
    </a>
  ));
  const actions = (
    <>
      <FailoverButton claim={row} />
      <a href={objectHref('', 'v1', CLAIMS.resource, namespace, name)}>Manifest</a>
    </>
  );
  return (
    <Detail up={up} name={name} state={{ text: row.state, tone: row.tone }} actions={actions}>
      <ProblemsIn namespace={namespace} only={(one) => isAbout(one, { kind: CLAIMS.kind, namespace, name })} bare />
      <Facts
        of={[
          ['Used', usage(row)],
          ['Node', row.node && <NodeLink name={row.node} />],
          ['Copies', row.copies && <Copies of={row} />],
          ['Last backup', row.backup && lastBackup(row)],
          ['Used by', pods.length > 0 ? <span class="addresses">{pods}</span> : 'no pod'],
          ['Class', row.storageClass],
          ['Namespace', namespace],
          ['Volume', row.volume && <Link to={mayReadVolumes ? volumeHref(row) : undefined}>{row.volume}</Link>],
        ]}
      />
      <Facts
        of={(claim?.status?.conditions ?? []).map(({ type, reason = type, message = '' }) => [
          reason,
          withLocalTimes(message),
        ])}
      />
      <Tabs
        label="About the volume"
        tabs={[
          { id: 'events', title: 'Events', show: () => <Events of={{ kind: CLAIMS.kind, namespace, name }} /> },
          {
            id: 'trash',
            title: 'Trash',
            isHidden: !mayReadTrash,
            show: () => <Trash only={(entry) => entry.claim?.namespace === namespace && entry.claim.name === name} />,
          },
          { id: 'past', title: 'History', show: () => <ObjectPast path={pathOf(CLAIMS, namespace, name)} /> },
        ]}
      />
    </Detail>
  );
}
