import type { JSX } from 'preact';
import { useMemo, useState } from 'preact/hooks';
import type { Stored } from '../../api/object.js';
import type { Container, ContainerStatus, Pod } from '../../api/types/core-v1.js';
import { useApp, useObjects } from '../app.js';
import { EVENTS, PODS } from '../kinds.js';
import { pathOf } from '../model/kinds.js';
import { workloadOf } from '../../api/problems/owner.js';
import { podState, type Tone } from '../model/pod-state.js';
import { podProblem } from '../../api/problems/pods.js';
import { byUid } from '../../api/problems/event-order.js';
import { isUp, SLEEPING } from '../../api/skein/sleep.js';
import type { LogSource } from '../net/log-merge.js';
import { Detail, Missing } from '../parts/detail.js';
import { Events } from '../parts/events.js';
import { Log } from '../parts/log.js';
import { ObjectPast } from '../parts/history.js';
import { Shell } from '../parts/shell.js';
import { Problems } from '../parts/problem.js';
import { Age, Dim, Facts, Link, State } from '../parts/small.js';
import { Tabs } from '../parts/tabs.js';
import { UseCharts } from '../parts/use-chart.js';
import { VolumeUse } from '../parts/volume-use.js';
import { placeOf } from '../places.js';

import { useAllowed } from '../parts/use-allowed.js';
import { deleteSeen } from '../net/seen.js';
import { NodeLink } from '../parts/node-link.js';

export function PodPage({ namespace, name }: { readonly namespace: string; readonly name: string }): JSX.Element {
  const app = useApp();
  const query = `fieldSelector=${encodeURIComponent(`metadata.name=${name}`)}`;
  const found = useObjects(PODS, { namespace, query });
  const warnings = useObjects(EVENTS, { namespace, query: 'fieldSelector=type%3DWarning' });
  const mayDelete = useAllowed('delete', PODS, namespace);
  const mayEnter = useAllowed('create', PODS, namespace, 'exec');
  const pod = found.all.value[0];
  const up = { href: '#/pods', title: 'Pods' };
  if (!pod)
    return (
      <Detail up={up} name={name}>
        <Missing what={`pod ${name} in ${namespace}`} complete={found.complete.value} failure={found.failure.value} />
      </Detail>
    );
  const about = { kind: 'Pod', namespace, name };
  const trouble = podProblem(pod, byUid(warnings.all.value).get(pod.metadata.uid) ?? [], app.nowMs.value);
  const remove = async () => {
    const owner = workloadOf(pod);
    const text =
      owner.kind === 'Pod'
        ? 'No controller will recreate it.'
        : `${owner.kind} ${owner.name} will create a replacement.`;
    if (!(await app.dialogue.ask(`Delete pod ${name}?`, [text], 'Delete'))) return;
    await app.dialogue.act(`Pod ${name} is being deleted`, () =>
      deleteSeen(app.api, pathOf(PODS, namespace, name), pod),
    );
  };
  return (
    <Detail
      up={up}
      name={name}
      state={podState(pod)}
      actions={
        mayDelete ? (
          <button type="button" onClick={() => void remove()}>
            Delete
          </button>
        ) : undefined
      }
    >
      <Problems items={trouble ? [{ ...trouble, about, pods: [] }] : []} bare />
      <PodFacts pod={pod} />
      <Tabs
        label="About the pod"
        tabs={[
          { id: 'log', title: 'Log', show: () => <PodLog pod={pod} /> },
          ...(mayEnter ? [{ id: 'shell', title: 'Shell', show: () => <PodShell pod={pod} /> }] : []),
          { id: 'events', title: 'Events', show: () => <Events of={about} /> },
          { id: 'containers', title: 'Containers', show: () => <Containers pod={pod} /> },
          { id: 'use', title: 'Use', show: () => <PodUse pod={pod} /> },
          { id: 'past', title: 'History', show: () => <ObjectPast path={pathOf(PODS, namespace, name)} /> },
        ]}
      />
    </Detail>
  );
}

function PodFacts({ pod }: { readonly pod: Stored<Pod> }): JSX.Element {
  const { metadata, spec, status } = pod;
  const owner = workloadOf(pod);
  const { ready, containers, restarts } = podState(pod);
  return (
    <Facts
      of={[
        ['Namespace', metadata.namespace],
        ['Belongs to', owner.kind === 'Pod' ? undefined : <Link to={placeOf(owner)}>{owner.name}</Link>],
        ['Node', spec?.nodeName ? <NodeLink name={spec.nodeName} /> : undefined],
        ['Address', status?.podIP],
        ['Ready', `${ready} of ${containers}`],
        ['Restarts', restarts],
        ['Age', <Age at={metadata.creationTimestamp} />],
      ]}
    />
  );
}

const containersOf = ({ spec }: Pod): readonly Container[] => [
  ...(spec?.containers ?? []),
  ...(spec?.initContainers ?? []),
  ...((spec?.ephemeralContainers ?? []) as Container[]),
];

const statusOf = ({ status }: Pod, name: string): ContainerStatus | undefined =>
  [
    ...(status?.containerStatuses ?? []),
    ...(status?.initContainerStatuses ?? []),
    ...(status?.ephemeralContainerStatuses ?? []),
  ].find((one) => one.name === name);

/** Containers that have run: others have no log. */
export const logSourcesOf = (pod: Stored<Pod>): LogSource[] =>
  containersOf(pod)
    .filter(({ name }) => {
      const { state, lastState } = statusOf(pod, name) ?? {};
      return state?.running ?? state?.terminated ?? lastState?.terminated;
    })
    .map(({ name }) => ({ namespace: pod.metadata.namespace, pod: pod.metadata.name, container: name }));

/** Returns the same array as long as its contents are equal. */
export function useSteady<T>(value: T): T {
  const text = JSON.stringify(value);
  return useMemo(() => value, [text]);
}

function PodLog({ pod }: { readonly pod: Stored<Pod> }): JSX.Element {
  const sources = useSteady(logSourcesOf(pod));
  return sources.length === 0 ? <div class="empty">No container has started yet.</div> : <Log sources={sources} />;
}

function PodShell({ pod }: { readonly pod: Stored<Pod> }): JSX.Element {
  const running = containersOf(pod).filter(({ name }) => isUp(statusOf(pod, name)));
  const [chosen, setChosen] = useState<string | undefined>(undefined);
  const container = running.find(({ name }) => name === chosen)?.name ?? running[0]?.name;
  if (container === undefined) return <div class="empty">No container runs.</div>;
  const { namespace, name } = pod.metadata;
  return (
    <>
      {running.length > 1 ? (
        <div class="bar">
          <select
            aria-label="Container"
            value={container}
            onChange={({ currentTarget }) => setChosen(currentTarget.value)}
          >
            {running.map((one) => (
              <option key={one.name}>{one.name}</option>
            ))}
          </select>
        </div>
      ) : undefined}
      <Shell source={{ namespace, pod: name, container }} />
    </>
  );
}

function containerState(status: ContainerStatus | undefined): { readonly text: string; readonly tone: Tone } {
  const { running, waiting, terminated } = status?.state ?? {};
  if (running) return { text: status?.ready ? 'Running' : 'Not ready', tone: status?.ready ? 'good' : 'busy' };
  if (terminated) return { text: terminated.reason ?? 'Ended', tone: terminated.exitCode === 0 ? 'idle' : 'bad' };
  const reason = waiting?.reason ?? 'Waiting';
  if (reason === SLEEPING) return { text: reason, tone: 'idle' };
  return { text: reason, tone: /Err|BackOff|Error|Invalid/.test(reason) ? 'bad' : 'busy' };
}

function Containers({ pod }: { readonly pod: Pod }): JSX.Element {
  return (
    <div class="cards">
      {containersOf(pod).map((container) => {
        const { name, image, ports, resources, command, args } = container;
        const status = statusOf(pod, name);
        const { text, tone } = containerState(status);
        const amounts = (of: Readonly<Record<string, string | number>> | undefined) =>
          Object.entries(of ?? {})
            .map(([key, value]) => `${key} ${value}`)
            .join(', ');
        return (
          <section key={name} class="card">
            <h2>
              {name} <State tone={tone}>{text}</State>
            </h2>
            <Facts
              of={[
                ['Image', <code>{image}</code>],
                [
                  'Command',
                  command || args ? <code>{[...(command ?? []), ...(args ?? [])].join(' ')}</code> : undefined,
                ],
                [
                  'Ports',
                  ports?.map(({ containerPort, protocol = 'TCP' }) => `${containerPort}/${protocol}`).join(', '),
                ],
                ['Requests', amounts(resources?.requests)],
                ['Limits', amounts(resources?.limits)],
                ['Restarts', status?.restartCount],
              ]}
            />
          </section>
        );
      })}
    </div>
  );
}

function PodUse({ pod }: { readonly pod: Stored<Pod> }): JSX.Element {
  const { usage } = useApp();
  const { namespace, name } = pod.metadata;
  const key = `pods/${namespace}/${name}`;
  return (
    <>
      {usage.latest(key) ? (
        <UseCharts of={key} />
      ) : (
        <p class="quiet">
          <Dim>
            {usage.isForbidden.value ? 'You may not see its usage.' : 'Its node has not reported its usage yet.'}
          </Dim>
        </p>
      )}
      <VolumeUse pod={pod} />
    </>
  );
}
