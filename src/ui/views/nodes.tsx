import type { JSX } from 'preact';
import { useMemo } from 'preact/hooks';
import type { Stored } from '../../api/object.js';
import type { Node, Pod } from '../../api/types/core-v1.js';
import { useApp, useObjects, type App } from '../app.js';
import { NODES, PODS } from '../kinds.js';
import { drainPlan } from '../model/drain.js';
import { matches } from '../model/filter.js';
import { pathOf } from '../model/kinds.js';
import type { Tone } from '../model/pod-state.js';
import { bytesText } from '../../base/bytes-text.js';
import { bytesOf, cpuOf, cpuText } from '../model/quantities.js';
import { drainNode } from '../net/drain.js';
import { Detail, Missing } from '../parts/detail.js';
import { Events } from '../parts/events.js';
import { ListPage, useFilter } from '../parts/list-page.js';
import { ObjectPast } from '../parts/history.js';
import { Age, Dim, Facts, Meter, State } from '../parts/small.js';
import { Table, type Column } from '../parts/table.js';
import { Tabs } from '../parts/tabs.js';
import { UseCharts } from '../parts/use-chart.js';
import { hrefTo } from '../router.js';
import { POD_COLUMNS, podHref } from './pods.js';
import { Hardware } from '../parts/hardware.js';
import { isReady } from '../../api/readiness.js';
import { useAllowed } from '../parts/use-allowed.js';

export function nodeState({ spec, status }: Node): { readonly text: string; readonly tone: Tone } {
  const ready = status?.conditions?.find(({ type }) => type === 'Ready')?.status;
  if (ready !== 'True') return { text: ready === 'Unknown' ? 'No answer' : 'Not ready', tone: 'bad' };
  return spec?.unschedulable ? { text: 'Cordoned', tone: 'idle' } : { text: 'Ready', tone: 'good' };
}

interface Row {
  readonly node: Stored<Node>;
  readonly pods: readonly Stored<Pod>[];
}

const nameOf = ({ node }: Row) => node.metadata.name;
const allocatable = ({ node }: Row, resource: string) => String(node.status?.allocatable?.[resource] ?? '0');

/** What the pods have requested, whether they use it or not. */
const requested = ({ pods }: Row, resource: string, of: (quantity: string) => number): number =>
  pods
    .filter(({ status }) => status?.phase !== 'Succeeded' && status?.phase !== 'Failed')
    .flatMap(({ spec }) => spec?.containers ?? [])
    .reduce((sum, { resources }) => sum + of(String(resources?.requests?.[resource] ?? '0')), 0);

function Load({ row, resource }: { readonly row: Row; readonly resource: 'cpu' | 'memory' }): JSX.Element {
  const { usage } = useApp();
  const use = isReady(row.node) ? usage.latest(`nodes/${nameOf(row)}`) : undefined;
  const isCpu = resource === 'cpu';
  const whole = (isCpu ? cpuOf : bytesOf)(allocatable(row, resource));
  const text = isCpu ? cpuText : bytesText;
  const used = use && (isCpu ? use.cpu : use.bytes);
  return used === undefined ? (
    <Dim>–</Dim>
  ) : (
    <span
      class="load"
      title={`${text(used)} of ${text(whole)} used, ${text(requested(row, resource, isCpu ? cpuOf : bytesOf))} requested`}
    >
      <Meter part={used} of={whole} /> {text(used)} <Dim>of {text(whole)}</Dim>
    </span>
  );
}

const COLUMNS: readonly Column<Row>[] = [
  { title: 'Name', width: 'minmax(9rem, 1fr)', cell: nameOf, by: nameOf },
  {
    title: 'State',
    width: 'minmax(7rem, 1fr)',
    small: 'side',
    cell: ({ node }) => {
      const { text, tone } = nodeState(node);
      return <State tone={tone}>{text}</State>;
    },
    by: ({ node }) => nodeState(node).text,
  },
  { title: 'CPU', width: 'minmax(9rem, 1fr)', cell: (row) => <Load row={row} resource="cpu" /> },
  { title: 'Memory', width: 'minmax(11rem, 1.5fr)', cell: (row) => <Load row={row} resource="memory" /> },
  {
    title: 'Pods',
    width: '4rem',
    end: true,
    small: 'hide',
    cell: ({ pods }) => pods.length,
    by: ({ pods }) => pods.length,
  },
  {
    title: 'Address',
    width: 'minmax(7rem, 1fr)',
    small: 'hide',
    cell: ({ node }) => node.status?.addresses?.find(({ type }) => type === 'InternalIP')?.address,
  },
  {
    title: 'Age',
    width: '4.5rem',
    end: true,
    small: 'hide',
    cell: ({ node }) => <Age at={node.metadata.creationTimestamp} />,
    by: ({ node }) => -Date.parse(node.metadata.creationTimestamp ?? ''),
  },
];

export function useNodeRows(): {
  readonly rows: readonly Row[];
  readonly complete: boolean;
  readonly failure: Error | undefined;
} {
  const nodes = useObjects(NODES);
  const pods = useObjects(PODS, { namespace: '' });
  const rows = useMemo(() => {
    const byNode = new Map<string | undefined, Stored<Pod>[]>();
    for (const pod of pods.all.value) {
      const present = byNode.get(pod.spec?.nodeName);
      if (present) present.push(pod);
      else byNode.set(pod.spec?.nodeName, [pod]);
    }
    return nodes.all.value.map((node) => ({ node, pods: byNode.get(node.metadata.name) ?? [] }));
  }, [nodes.all.value, pods.all.value]);
  return { rows, complete: nodes.complete.value, failure: nodes.failure.value };
}

export const NodeTable = ({ rows }: { readonly rows: readonly Row[] }): JSX.Element => (
  <Table
    label="Nodes"
    items={rows}
    columns={COLUMNS}
    keyOf={nameOf}
    hrefOf={(row) => hrefTo('nodes', nameOf(row))}
    empty="No node matches."
  />
);

export function Nodes(): JSX.Element {
  const { rows, complete, failure } = useNodeRows();
  const filter = useFilter();
  const shown = useMemo(() => rows.filter(({ node }) => matches(filter, node, [nodeState(node).text])), [rows, filter]);
  return (
    <ListPage
      title="Nodes"
      count={shown.length}
      loading={!complete}
      failure={failure}
      hint="name, state or label=value"
    >
      <NodeTable rows={shown} />
    </ListPage>
  );
}

export function NodePage({ name }: { readonly name: string }): JSX.Element {
  const { usage } = useApp();
  const { rows, complete, failure } = useNodeRows();
  const mayChange = useAllowed('patch', NODES);
  const row = rows.find((one) => nameOf(one) === name);
  const up = { href: '#/nodes', title: 'Nodes' };
  if (!row)
    return (
      <Detail up={up} name={name}>
        <Missing what={`node ${name}`} complete={complete} failure={failure} />
      </Detail>
    );
  const { node, pods } = row;
  const { nodeInfo, addresses, capacity } = node.status ?? {};
  return (
    <Detail up={up} name={name} state={nodeState(node)} actions={mayChange ? <Actions row={row} /> : undefined}>
      <Facts
        of={[
          ['Address', addresses?.find(({ type }) => type === 'InternalIP')?.address],
          ['CPUs', String(capacity?.['cpu'] ?? '')],
          ['Memory', capacity?.['memory'] === undefined ? undefined : bytesText(bytesOf(String(capacity['memory'])))],
          [
            'Requested',
            `${cpuText(requested(row, 'cpu', cpuOf))} cpu, ${bytesText(requested(row, 'memory', bytesOf))}`,
          ],
          ['System', nodeInfo?.osImage],
          ['Container runtime', nodeInfo?.containerRuntimeVersion],
          ['Taints', node.spec?.taints?.map(({ key, effect }) => `${key}:${effect}`).join(', ')],
          ['Age', <Age at={node.metadata.creationTimestamp} />],
        ]}
      />
      {isReady(node) && usage.latest(`nodes/${name}`) ? <UseCharts of={`nodes/${name}`} /> : undefined}
      <Tabs
        label="About the node"
        tabs={[
          {
            id: 'pods',
            title: 'Pods',
            show: () => (
              <Table
                label="Pods"
                items={pods}
                columns={POD_COLUMNS.filter(({ title }) => title !== 'Node')}
                keyOf={({ metadata }) => metadata.uid}
                hrefOf={podHref}
                empty="No pods run on it."
              />
            ),
          },
          { id: 'events', title: 'Events', show: () => <Events of={{ kind: 'Node', namespace: '', name }} /> },
          { id: 'hardware', title: 'Hardware', show: () => <Hardware node={name} /> },
          { id: 'past', title: 'History', show: () => <ObjectPast path={pathOf(NODES, '', name)} /> },
        ]}
      />
    </Detail>
  );
}

const cordon = ({ api }: App, name: string, unschedulable: boolean): Promise<unknown> =>
  api.json(pathOf(NODES, '', name), {
    method: 'PATCH',
    type: 'application/strategic-merge-patch+json',
    body: { spec: { unschedulable } },
  });

function Actions({ row }: { readonly row: Row }): JSX.Element {
  const app = useApp();
  const { dialogue } = app;
  const { node, pods } = row;
  const name = nameOf(row);
  const cordoned = node.spec?.unschedulable === true;
  const drain = async () => {
    const { evict: leaving, daemons, lost, scratch } = drainPlan(pods);
    const names = (of: readonly Pod[]) => of.map(({ metadata }) => metadata.name).join(', ');
    const text = [
      `It takes no new pods, and ${leaving.length} of its pods ${leaving.length === 1 ? 'is' : 'are'} started elsewhere${daemons > 0 ? `; ${daemons} of DaemonSets stay` : ''}.`,
      ...(lost.length > 0 ? [`No controller will recreate these: ${names(lost)}.`] : []),
      ...(scratch.length > 0 ? [`What these keep in emptyDir volumes is lost: ${names(scratch)}.`] : []),
      'Keep this page open until it says that the node is drained. Uncordon ends the drain.',
    ];
    if (!(await dialogue.ask(`Drain ${name}?`, text, 'Drain'))) return;
    await dialogue.act(`${name} is drained`, async () => {
      await cordon(app, name, true);
      // A pod may have come while the question was open, and those that are stopping count too.
      const query = new URLSearchParams({ fieldSelector: `spec.nodeName=${name}` });
      const { items } = await app.api.json<{ items: Stored<Pod>[] }>(`${pathOf(PODS, '')}?${query}`);
      const now = drainPlan(items);
      const isConfirmed = (pod: Pod) => leaving.some(({ metadata }) => metadata.uid === pod.metadata.uid);
      if (![...now.lost, ...now.scratch].every(isConfirmed))
        throw new Error(`${name} has got pods whose data a drain would lose: drain it again to see them`);
      await drainNode(app, name, [...now.evict, ...items.filter(({ metadata }) => metadata.deletionTimestamp)]);
    });
  };
  return (
    <>
      <button
        type="button"
        onClick={() =>
          void dialogue.act(cordoned ? `${name} takes pods again` : `${name} takes no new pods`, () =>
            cordon(app, name, !cordoned),
          )
        }
      >
        {cordoned ? 'Uncordon' : 'Cordon'}
      </button>
      <button type="button" onClick={() => void drain()}>
        Drain
      </button>
    </>
  );
}
