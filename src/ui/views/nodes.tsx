import type { JSX } from 'preact';
import { useMemo } from 'preact/hooks';
import type { Stored } from '../../api/object.js';
import { drainRefusal } from '../../api/previous-release.js';
import {
  CANCEL_DRAIN,
  drainLosses,
  drainOf,
  drainPatch,
  hasUnseenLosses,
  UNCORDON,
  type NodeDrain,
} from '../../api/skein/drains.js';
import type { Node, Pod } from '../../api/types/core-v1.js';
import { useApp, useObjects, type App } from '../app.js';
import { NODES, PODS } from '../kinds.js';
import { matches } from '../model/filter.js';
import { pathOf } from '../model/kinds.js';
import type { Tone } from '../model/pod-state.js';
import { bytesText } from '../../base/bytes-text.js';
import { bytesOf, cpuOf, cpuText } from '../model/quantities.js';
import { Detail, Missing } from '../parts/detail.js';
import { Events } from '../parts/events.js';
import { Failure } from '../parts/failure.js';
import { ListPage, useFilter } from '../parts/list-page.js';
import { ObjectPast } from '../parts/history.js';
import { Age, Ago, Dim, Facts, Meter, State } from '../parts/small.js';
import { Table, type Column } from '../parts/table.js';
import { Tabs } from '../parts/tabs.js';
import { UseCharts } from '../parts/use-chart.js';
import { hrefTo } from '../router.js';
import { POD_COLUMNS, podHref } from './pods.js';
import { Hardware } from '../parts/hardware.js';
import { isReady } from '../../api/readiness.js';
import { useAllowed } from '../parts/use-allowed.js';

type NodeState = { readonly text: string; readonly tone: Tone };

const DRAIN_STATES: Readonly<Record<NodeDrain['reason'], NodeState>> = {
  Draining: { text: 'Draining', tone: 'busy' },
  PodsCannotMove: { text: 'Drain blocked', tone: 'bad' },
  PodsGone: { text: 'Drained', tone: 'idle' },
};

export function nodeState(node: Node): NodeState {
  const { spec, status } = node;
  const ready = status?.conditions?.find(({ type }) => type === 'Ready')?.status;
  if (ready !== 'True') return { text: ready === 'Unknown' ? 'No answer' : 'Not ready', tone: 'bad' };
  const drain = drainOf(node);
  if (drain) return DRAIN_STATES[drain.reason];
  return spec?.unschedulable ? { text: 'Cordoned', tone: 'idle' } : { text: 'Ready', tone: 'good' };
}

interface Row {
  readonly node: Stored<Node>;
  /** Undefined while they are being read, and for a user who may not read them. */
  readonly pods: readonly Stored<Pod>[] | undefined;
}

const nameOf = ({ node }: Row) => node.metadata.name;
const allocatable = ({ node }: Row, resource: string) => String(node.status?.allocatable?.[resource] ?? '0');

/** What the pods have requested, whether they use it or not. */
const requested = ({ pods = [] }: Row, resource: string, of: (quantity: string) => number): number =>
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
      title={`${text(used)} of ${text(whole)} used${row.pods ? `, ${text(requested(row, resource, isCpu ? cpuOf : bytesOf))} requested` : ''}`}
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
    cell: ({ pods }) => pods?.length ?? <Dim>–</Dim>,
    by: ({ pods }) => pods?.length ?? 0,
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
  const isKnown = pods.complete.value && !pods.failure.value;
  const rows = useMemo(() => {
    const byNode = new Map<string | undefined, Stored<Pod>[]>();
    for (const pod of pods.all.value) {
      const present = byNode.get(pod.spec?.nodeName);
      if (present) present.push(pod);
      else byNode.set(pod.spec?.nodeName, [pod]);
    }
    return nodes.all.value.map((node) => ({
      node,
      pods: isKnown ? (byNode.get(node.metadata.name) ?? []) : undefined,
    }));
  }, [nodes.all.value, pods.all.value, isKnown]);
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
  const podsFailure = useObjects(PODS, { namespace: '' }).failure.value;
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
      <DrainReport row={row} />
      <Facts
        of={[
          ['Address', addresses?.find(({ type }) => type === 'InternalIP')?.address],
          ['CPUs', String(capacity?.['cpu'] ?? '')],
          ['Memory', capacity?.['memory'] === undefined ? undefined : bytesText(bytesOf(String(capacity['memory'])))],
          [
            'Requested',
            pods && `${cpuText(requested(row, 'cpu', cpuOf))} cpu, ${bytesText(requested(row, 'memory', bytesOf))}`,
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
                items={pods ?? []}
                columns={POD_COLUMNS.filter(({ title }) => title !== 'Node')}
                keyOf={({ metadata }) => metadata.uid}
                hrefOf={podHref}
                empty={pods ? 'No pods run on it.' : podsFailure ? <Failure failure={podsFailure} /> : 'Loading …'}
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

function DrainReport({ row }: { readonly row: Row }): JSX.Element | null {
  const drain = drainOf(row.node);
  if (!drain) return null;
  const { reason, lines, isForced, sinceMs } = drain;
  const name = nameOf(row);
  const [title, lead] = {
    Draining: [`${name} is being drained`, 'It is waiting for:'],
    PodsCannotMove: [`${name} is not drained`, 'These pods stay until you delete them, or force the drain:'],
    PodsGone: [`${name} is drained`, lines.length > 0 ? 'The cluster still needs it:' : 'It can be switched off.'],
  }[reason];
  return (
    <section class="card report" aria-label="Drain">
      <h2 aria-live="polite">{title}</h2>
      <p>
        The {isForced ? 'forced ' : ''}drain began <Ago at={new Date(sinceMs).toISOString()} />.{' '}
        {reason === 'PodsGone' && lines.length === 0 && !isReady(row.node) ? '' : lead}
      </p>
      {lines.length > 0 ? (
        <ul>
          {lines.map((line) => (
            <li key={line}>{line}</li>
          ))}
        </ul>
      ) : undefined}
    </section>
  );
}

const patchNode = ({ api }: App, name: string, body: object): Promise<unknown> =>
  api.json(pathOf(NODES, '', name), { method: 'PATCH', type: 'application/merge-patch+json', body });

/** Asks the user, and then the cluster, which carries the drain out. */
async function askForDrain(app: App, name: string, nodes: readonly Node[], isForced: boolean): Promise<void> {
  const { api, dialogue } = app;
  const refusal = drainRefusal(nodes);
  if (refusal !== undefined) return dialogue.tell(refusal, true);
  const query = new URLSearchParams({ fieldSelector: `spec.nodeName=${name}` });
  const readPods = async () => (await api.json<{ items: Stored<Pod>[] }>(`${pathOf(PODS, '')}?${query}`)).items;
  const seen = await readPods();
  const text = [
    'It takes no new pods, and its pods are started elsewhere, as their disruption budgets allow. Those of DaemonSets stay.',
    ...drainLosses(seen, isForced),
    'The drain goes on when you close this page.',
  ];
  if (!(await dialogue.ask(`${isForced ? 'Force the drain of' : 'Drain'} ${name}?`, text, 'Drain'))) return;
  if (hasUnseenLosses(seen, await readPods(), isForced))
    return dialogue.tell(`${name} has got new pods: drain it again to see what would be lost`, true);
  await dialogue.act(`The drain of ${name} has begun`, () => patchNode(app, name, drainPatch(isForced)));
}

function Actions({ row }: { readonly row: Row }): JSX.Element {
  const app = useApp();
  const nodes = useObjects(NODES);
  const mayDrain = useAllowed('create', PODS, '', 'eviction') && isReady(row.node);
  const name = nameOf(row);
  const drain = drainOf(row.node);
  const change = (label: string, done: string, patch: object) => (
    <button type="button" onClick={() => void app.dialogue.act(done, () => patchNode(app, name, patch))}>
      {label}
    </button>
  );
  const begin = (label: string, isForced: boolean) => (
    <button
      type="button"
      onClick={() =>
        void askForDrain(app, name, nodes.all.value, isForced).catch((error: unknown) =>
          app.dialogue.tell(error instanceof Error ? error.message : String(error), true),
        )
      }
    >
      {label}
    </button>
  );
  const canForce = drain?.reason === 'PodsCannotMove' || (drain?.reason === 'Draining' && !drain.isForced);
  return (
    <>
      {row.node.spec?.unschedulable
        ? change('Uncordon', `${name} takes pods again`, UNCORDON)
        : change('Cordon', `${name} takes no new pods`, { spec: { unschedulable: true } })}
      {mayDrain && !drain ? begin('Drain', false) : undefined}
      {mayDrain && canForce ? begin('Force the drain', true) : undefined}
      {drain && drain.reason !== 'PodsGone'
        ? change('Cancel the drain', `The drain has ended, and ${name} stays cordoned`, CANCEL_DRAIN)
        : undefined}
    </>
  );
}
