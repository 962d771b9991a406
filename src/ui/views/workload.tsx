import type { JSX } from 'preact';
import { useMemo, useState } from 'preact/hooks';
import { useApp, useObjects } from '../app.js';
import { CRON_JOBS, JOBS, PODS, REPLICA_SETS, REVISIONS } from '../kinds.js';
import { pathOf, type KindOf } from '../model/kinds.js';
import type { Stored } from '../../api/object.js';
import { workloadOf } from '../../api/problems/owner.js';
import { versionsOfDeployment, versionsOfSet, type Version } from '../model/rollout.js';
import { PROJECT_LABEL } from '../../api/skein/compose-labels.js';
import { imagesOf, templateOf, workloadState, type WorkloadObject } from '../../api/summaries/workload-state.js';
import { Detail, Missing } from '../parts/detail.js';
import { Diff } from '../parts/diff.js';
import { Events } from '../parts/events.js';
import { useDocuments } from '../parts/lazy.js';
import { Log } from '../parts/log.js';
import { ObjectPast } from '../parts/history.js';
import { ProblemsIn } from '../parts/problem.js';
import { Age, Dim, Facts } from '../parts/small.js';
import { Table } from '../parts/table.js';
import { Tabs } from '../parts/tabs.js';
import { judgedState, restart, rollBack, scale, useWorkloads, WORKLOAD_KINDS } from '../workloads.js';
import { logSourcesOf, useSteady } from './pod.js';
import { POD_COLUMNS, podHref } from './pods.js';
import { useAllowed } from '../parts/use-allowed.js';
import { Absence, loadOf } from '../parts/absence.js';
import { isAbout, useProblemsIn } from '../problems.js';
import { hrefTo } from '../router.js';

export interface Named {
  readonly kind: string;
  readonly namespace: string;
  readonly name: string;
}

export function WorkloadPage({ kind, namespace, name }: Named): JSX.Element {
  const { objects, complete, failure } = useWorkloads(namespace);
  const object = objects.find((one) => one.kind === kind && one.metadata.name === name);
  const { pods, ...loaded } = usePodsOf({ kind, namespace, name });
  const problems = useProblemsIn(namespace).value;
  const up = { href: '#/workloads', title: 'Workloads' };
  if (!object)
    return (
      <Detail up={up} name={name}>
        <Missing what={`${kind} ${name} in ${namespace}`} complete={complete} failure={failure} />
      </Detail>
    );
  const hasVersions = ['Deployment', 'StatefulSet', 'DaemonSet'].includes(kind);
  return (
    <Detail up={up} name={name} state={judgedState(object, problems)} actions={<Actions object={object} />}>
      <ProblemsIn namespace={namespace} only={(one) => isAbout(one, { kind, namespace, name })} bare />
      <Rollout object={object} />
      <Tabs
        label={`About the ${kind}`}
        tabs={[
          {
            id: 'pods',
            title: 'Pods',
            show: () => (
              <Table
                label="Pods"
                items={pods}
                columns={POD_COLUMNS.filter(({ title }) => title !== 'Namespace')}
                keyOf={({ metadata }) => metadata.uid}
                hrefOf={podHref}
                empty={<Absence of={loaded}>It has no pods now.</Absence>}
              />
            ),
          },
          { id: 'log', title: 'Log', show: () => <MergedLog object={object} /> },
          ...(hasVersions ? [{ id: 'versions', title: 'Versions', show: () => <Versions object={object} /> }] : []),
          { id: 'events', title: 'Events', show: () => <Events of={{ kind, namespace, name }} /> },
          {
            id: 'past',
            title: 'History',
            show: () => <ObjectPast path={pathOf(WORKLOAD_KINDS[kind] as KindOf, namespace, name)} />,
          },
        ]}
      />
    </Detail>
  );
}

/** A CronJob's pods belong to its Jobs. */
function usePodsOf({ kind, namespace, name }: Named) {
  const found = useObjects(PODS, { namespace });
  const pods = found.all.value;
  const jobs = useObjects(JOBS, { namespace }).all.value;
  const own = useMemo(() => {
    const made = jobs
      .filter(({ metadata }) => metadata.ownerReferences?.some((owner) => owner.kind === kind && owner.name === name))
      .map(({ metadata }) => metadata.name);
    return pods.filter((pod) => {
      const owner = workloadOf(pod);
      return (
        (owner.kind === kind && owner.name === name) ||
        (kind === CRON_JOBS.kind && owner.kind === 'Job' && made.includes(owner.name))
      );
    });
  }, [pods, jobs, kind, name]);
  return { pods: own, ...loadOf(found) };
}

/** Without a container that has run, it shows the lines that nodes have kept of earlier pods. */
function MergedLog({ object }: { readonly object: Stored<WorkloadObject> }): JSX.Element {
  const { namespace, name } = object.metadata;
  const { pods, ...loaded } = usePodsOf({ kind: object.kind, namespace, name });
  const sources = useSteady(pods.flatMap(logSourcesOf));
  const labels =
    (object.kind !== 'CronJob' && object.spec?.selector?.matchLabels) || templateOf(object)?.metadata?.labels;
  const labelSelector = Object.entries(labels ?? {})
    .map(([key, value]) => `${key}=${value}`)
    .join();
  const selection = useSteady([{ namespace, labelSelector }] as const);
  if (sources.length > 0) return <Log key="pods" sources={sources} />;
  if (loaded.complete && labelSelector !== '') return <Log key="kept" sources={selection} />;
  return (
    <div class="empty">
      <Absence of={loaded}>It has no container that has run.</Absence>
    </div>
  );
}

function Rollout({ object }: { readonly object: WorkloadObject }): JSX.Element {
  const { wanted, ready, updated, old } = workloadState(object);
  const renewed = Math.max(0, ready - old);
  const { metadata } = object;
  const project = metadata.labels?.[PROJECT_LABEL];
  const selector = object.kind === 'CronJob' ? undefined : object.spec?.selector?.matchLabels;
  return (
    <>
      {object.kind === 'CronJob' ? undefined : (
        <div class="rollout" aria-hidden="true">
          {Array.from({ length: Math.min(wanted, 100) }, (_, i) => (
            <span key={i} class={i < renewed ? 'good' : i < ready ? 'old' : ''} />
          ))}
        </div>
      )}
      <Facts
        of={[
          ['Namespace', metadata.namespace],
          ['Project', project && <a href={hrefTo('projects', metadata.namespace ?? '', project)}>{project}</a>],
          ['Ready', object.kind === 'CronJob' ? undefined : `${ready} of ${wanted}`],
          ['Newest version', updated < wanted ? `${updated} of ${wanted}` : undefined],
          ['Schedule', object.kind === 'CronJob' ? <code>{object.spec?.schedule}</code> : undefined],
          [
            'Selects',
            selector &&
              Object.entries(selector)
                .map(([key, value]) => `${key}=${value}`)
                .join(', '),
          ],
          ['Age', <Age at={metadata.creationTimestamp} />],
        ]}
      />
    </>
  );
}

function Actions({ object }: { readonly object: Stored<WorkloadObject> }): JSX.Element | null {
  const app = useApp();
  const { dialogue } = app;
  const { name, namespace } = object.metadata;
  const [kind, documents] = [WORKLOAD_KINDS[object.kind] as KindOf, useDocuments()];
  if (!useAllowed('patch', kind, namespace)) return null;
  const edit = () => {
    app.draft.value = app.opened.value =
      documents?.draftOf({ apiVersion: `${kind.group}/${kind.version}`, ...object }) ?? '';
    app.router.go('#/apply');
  };
  const restartAll = async () => {
    const text = 'Its pods are replaced one after the other, as in a rollout.';
    if (await dialogue.ask(`Restart ${name}?`, [text], 'Restart'))
      await dialogue.act(`${name} is being restarted`, () => restart(app, object));
  };
  return (
    <>
      {object.kind === 'Deployment' || object.kind === 'StatefulSet' ? (
        <Scale object={object} replicas={object.spec?.replicas ?? 1} />
      ) : undefined}
      {object.kind === 'Job' || object.kind === 'CronJob' ? undefined : (
        <button type="button" onClick={() => void restartAll()}>
          Restart
        </button>
      )}
      <button type="button" disabled={!documents} onClick={edit}>
        Edit
      </button>
    </>
  );
}

/** More is a typing error here. */
const MAX_REPLICAS = 10_000;

function Scale({
  object,
  replicas,
}: {
  readonly object: Stored<WorkloadObject>;
  readonly replicas: number;
}): JSX.Element {
  const app = useApp();
  const [edit, setEdit] = useState<{ readonly typed: string; readonly from: number | undefined }>();
  const typed = edit?.typed;
  const wanted = typed === undefined ? replicas : Number(typed);
  const submit = async (event: Event) => {
    event.preventDefault();
    const name = object.metadata.name;
    const text = ['All its pods will be stopped.'];
    if (wanted === 0 && !(await app.dialogue.ask(`Scale ${name} to 0?`, text, 'Scale to 0'))) return;
    const isDone = await app.dialogue.act(`${name} is scaled to ${wanted}`, () =>
      scale(app, object, edit?.from ?? replicas, wanted),
    );
    setEdit(isDone ? undefined : { typed: String(wanted), from: undefined });
  };
  return (
    <form class="scale" onSubmit={(event) => void submit(event)}>
      <label for="replicas">Replicas</label>
      <input
        id="replicas"
        type="number"
        required
        min={0}
        max={MAX_REPLICAS}
        step={1}
        value={typed ?? replicas}
        onInput={({ currentTarget }) => setEdit({ typed: currentTarget.value, from: edit?.from ?? replicas })}
      />
      <button type="submit" disabled={wanted === replicas}>
        Scale
      </button>
    </form>
  );
}

function Versions({ object }: { readonly object: Stored<WorkloadObject> }): JSX.Element {
  const { namespace, uid } = object.metadata;
  const isDeployment = object.kind === 'Deployment';
  const ofDeployments = useObjects(REPLICA_SETS, { namespace, isNeeded: isDeployment });
  const ofSets = useObjects(REVISIONS, { namespace, isNeeded: !isDeployment });
  const [sets, revisions] = [ofDeployments.all.value, ofSets.all.value];
  const mayChange = useAllowed('patch', WORKLOAD_KINDS[object.kind] as KindOf, namespace) === true;
  const versions = useMemo(
    () => (object.kind === 'Deployment' ? versionsOfDeployment(uid, sets) : versionsOfSet(uid, revisions)),
    [object.kind, uid, sets, revisions],
  );
  const [current] = versions;
  if (!current)
    return (
      <div class="empty">
        <Absence of={loadOf(isDeployment ? ofDeployments : ofSets)}>There is no rollout history.</Absence>
      </div>
    );
  return (
    <ol class="versions">
      {versions.map((version, i) => (
        <VersionRow
          key={version.revision}
          object={object}
          version={version}
          next={versions[i + 1]}
          current={current}
          mayChange={mayChange}
        />
      ))}
    </ol>
  );
}

function VersionRow({
  object,
  version,
  next,
  current,
  mayChange,
}: {
  readonly object: Stored<WorkloadObject>;
  readonly version: Version;
  /** The one before it in time. */
  readonly next: Version | undefined;
  readonly current: Version;
  readonly mayChange: boolean;
}): JSX.Element {
  const app = useApp();
  const documents = useDocuments();
  const { revision, template, at, cause, pods } = version;
  const name = object.metadata.name;
  const back = async () => {
    const text = `Its pods are replaced by those of version ${revision}: ${imagesOf(template).join(', ')}.`;
    if (await app.dialogue.ask(`Roll ${name} back to version ${revision}?`, [text], 'Roll back'))
      await app.dialogue.act(`${name} goes back to version ${revision}`, () => rollBack(app, object, version.undo));
  };
  const text = (of: Version | undefined) => (documents && of ? documents.yamlText(of.template) : '');
  return (
    <li class="card">
      <div class="bar">
        <h2>Version {revision}</h2>
        <span>{imagesOf(template).join(', ')}</span>
        <Dim>
          <Age at={at} />
          {pods ? ` · ${pods} pod${pods === 1 ? '' : 's'}` : ''}
          {cause ? ` · ${cause}` : ''}
        </Dim>
        {version === current ? (
          <span class="end dim">current</span>
        ) : (
          mayChange && (
            <button type="button" class="end" onClick={() => void back()}>
              Roll back to this
            </button>
          )
        )}
      </div>
      {next ? (
        <details>
          <summary>What it changed</summary>
          <Diff before={text(next)} after={text(version)} />
        </details>
      ) : undefined}
    </li>
  );
}
