/** The Compose projects that `skein up` has deployed. */
import type { JSX } from 'preact';
import type { Stored } from '../../api/object.js';
import { PROJECT_LABEL } from '../../api/skein/compose-labels.js';
import type { Application, Component } from '../../api/summaries/applications.js';
import type { Project as StoredProject } from '../../api/skein/projects.js';
import { useObjects } from '../app.js';
import { PODS, CRON_JOBS, BACKUP_SCHEDULES, PROJECTS, SECRETS } from '../kinds.js';
import { matches } from '../model/filter.js';
import { Addresses, Applications, RUNNING_COLUMNS, useApplications } from '../parts/applications.js';
import { Detail, Missing } from '../parts/detail.js';
import { ListPage, useFilter } from '../parts/list-page.js';
import { Log } from '../parts/log.js';
import { ProblemsIn } from '../parts/problem.js';
import { Facts } from '../parts/small.js';
import { Table, type Column } from '../parts/table.js';
import { Tabs } from '../parts/tabs.js';
import { placeOf } from '../places.js';
import { Absence, loadOf } from '../parts/absence.js';
import { useSteady } from './pod.js';
import { POD_COLUMNS, podHref } from './pods.js';
import { ProjectBackups } from './project/backups.js';
import { CommandButtons, CommandOutput, isBusy, useCommands } from './project/commands.js';
import { ProjectVariables } from './project/variables.js';
import { ProjectVersions } from './project/versions.js';
import { GitCommit, ProjectGit, useGitReport } from './project/git.js';
import { useVolumes, VolumeTable } from './volumes.js';
import { ProjectJobs } from './project/jobs.js';
import { ProjectUsage } from './project/usage.js';
import { ProjectImages } from './project/images.js';
import { useAllowed } from '../parts/use-allowed.js';
import { LastOperation } from './project/operation.js';

import { type Subject } from '../../api/problems/problem.js';
import { useProjectFacts } from './project/facts.js';
import { Failure } from '../parts/failure.js';

interface Named {
  readonly namespace: string;
  readonly project: string;
}

export function Projects(): JSX.Element {
  const { applications, complete, failure } = useApplications();
  const filter = useFilter();
  const shown = applications.filter(
    ({ kind, name, namespace, state, addresses }) =>
      kind === 'Compose' && matches(filter, { metadata: { name, namespace } }, [state, ...addresses]),
  );
  const none = (
    <>
      No Compose project runs here. Deploy one with <code>skein up</code>.
    </>
  );
  return (
    <ListPage title="Projects" count={shown.length} loading={!complete} failure={failure} hint="name, state or address">
      <Applications label="Projects" items={shown} empty={filter === '' ? none : 'No project matches.'} />
    </ListPage>
  );
}

const SERVICE_COLUMNS: readonly Column<Component>[] = [
  { title: 'Service', width: 'minmax(8rem, 1.2fr)', cell: ({ service }) => service, by: ({ service }) => service },
  ...RUNNING_COLUMNS,
  {
    title: 'Images',
    width: 'minmax(8rem, 2fr)',
    small: 'hide',
    cell: ({ images }) => <span title={images.join('\n')}>{images.map((one) => one.split('@')[0]).join(', ')}</span>,
  },
];

/** The key keeps one project's output and revealed variables from the page of the next. */
export const ProjectPage = (named: Named): JSX.Element => (
  <Project key={`${named.namespace}/${named.project}`} {...named} />
);

/** Before its first deployment has made a workload, or after that has failed. */
function withoutServices(stored: Stored<StoredProject> | undefined): Application | undefined {
  if (!stored || stored.status?.phase === 'Removed') return undefined;
  const { namespace = '', name: project } = stored.metadata;
  const none = { ready: 0, wanted: 0, addresses: [], components: [] };
  return { kind: 'Compose', namespace, name: stored.spec.name, project, state: 'No services', tone: 'idle', ...none };
}

function Project({ namespace, project }: Named): JSX.Element {
  const { applications, complete, failure } = useApplications(namespace);
  const commands = useCommands(namespace);
  const facts = useProjectFacts(namespace, project);
  const cronJobs = useObjects(CRON_JOBS, { namespace }).all.value.filter(
    ({ metadata }) => metadata.labels?.[PROJECT_LABEL] === project,
  );
  const stored = useObjects(PROJECTS, { namespace }).all.value.find(({ metadata }) => metadata.name === project);
  const found =
    applications.find((one) => one.project === project) ?? (complete && !failure ? withoutServices(stored) : undefined);
  // Jobs, certificates and volumes are no components, but a project usually has its namespace to itself.
  const isOfOther = (about: Subject) =>
    applications.some(
      (one) => one !== found && one.components.some(({ kind, name }) => kind === about.kind && name === about.name),
    );
  const { operation } = stored?.status ?? {};
  const revision = `${operation?.id} ${operation?.outcome} ${commands.ended}`;
  const [mayReadSecrets, mayBackUp] = [useAllowed('list', SECRETS, namespace), useAllowed('list', BACKUP_SCHEDULES)];
  const report = useGitReport(namespace);
  const git = report?.project === found?.name ? report : undefined;
  const up = { href: '#/projects', title: 'Projects' };
  if (!found)
    return (
      <Detail up={up} name={project}>
        <Missing what={`project ${project} in ${namespace}`} complete={complete} failure={failure} />
      </Detail>
    );
  const { name, state, tone, ready, wanted, addresses, components } = found;
  return (
    <Detail
      up={up}
      name={name}
      state={{ text: state, tone }}
      actions={<CommandButtons of={found} commands={commands} />}
    >
      {failure ? <Failure failure={failure} /> : undefined}
      <CommandOutput commands={commands} />
      <LastOperation
        of={found}
        operation={operation}
        isQuiet={isBusy(commands.run) || commands.run?.state === 'failed'}
      />
      <ProblemsIn namespace={namespace} only={({ about }) => !isOfOther(about)} />
      <Facts
        of={[
          ['Namespace', namespace],
          ['Ready', `${ready} of ${wanted}`],
          ['Commit', git && <GitCommit of={git} project={project} />],
          ['Addresses', addresses.length > 0 ? <Addresses of={addresses} /> : undefined],
          ...facts,
        ]}
      />
      <Tabs
        label="About the project"
        tabs={[
          { id: 'services', title: 'Services', show: () => <ProjectServices components={components} /> },
          { id: 'log', title: 'Log', show: () => <ProjectLog namespace={namespace} project={project} /> },
          {
            id: 'versions',
            title: 'Versions',
            show: () => <ProjectVersions revision={revision} of={found} commands={commands} />,
          },
          { id: 'git', title: 'Git', isHidden: !git, show: () => git && <ProjectGit of={git} /> },
          {
            id: 'jobs',
            title: 'Jobs',
            isHidden: cronJobs.length === 0,
            show: () => <ProjectJobs namespace={namespace} cronJobs={cronJobs} />,
          },
          { id: 'usage', title: 'Usage', show: () => <ProjectUsage namespace={namespace} /> },
          { id: 'pods', title: 'Pods', show: () => <ProjectPods namespace={namespace} project={project} /> },
          { id: 'volumes', title: 'Volumes', show: () => <ProjectVolumes namespace={namespace} project={project} /> },
          {
            id: 'variables',
            title: 'Variables',
            isHidden: !mayReadSecrets,
            show: () => <ProjectVariables of={found} git={git} />,
          },
          {
            id: 'images',
            title: 'Images',
            show: () => <ProjectImages key={revision} of={found} commands={commands} />,
          },
          {
            id: 'backups',
            title: 'Backups',
            isHidden: !mayBackUp,
            show: () => <ProjectBackups namespace={namespace} />,
          },
        ]}
      />
    </Detail>
  );
}

const ProjectServices = ({ components }: { readonly components: readonly Component[] }): JSX.Element => (
  <Table
    label="Services"
    items={components}
    columns={SERVICE_COLUMNS}
    keyOf={(one) => `${one.kind}/${one.name}`}
    hrefOf={placeOf}
    empty="It has no services."
  />
);

function ProjectPods({ namespace, project }: Named): JSX.Element {
  const pods = useObjects(PODS, { namespace });
  return (
    <Table
      label="Pods"
      items={pods.all.value.filter(({ metadata }) => metadata.labels?.[PROJECT_LABEL] === project)}
      columns={POD_COLUMNS.filter(({ title }) => title !== 'Namespace')}
      keyOf={({ metadata }) => metadata.uid}
      hrefOf={podHref}
      empty={<Absence of={loadOf(pods)}>It has no pods now.</Absence>}
    />
  );
}

function ProjectVolumes({ namespace, project }: Named): JSX.Element {
  const { volumes, ...loaded } = useVolumes(namespace);
  const own = volumes.filter((one) => one.project === project);
  return <VolumeTable volumes={own} empty={<Absence of={loaded}>It has no volumes.</Absence>} />;
}

function ProjectLog({ namespace, project }: Named): JSX.Element {
  return <Log sources={useSteady([{ namespace, labelSelector: `${PROJECT_LABEL}=${project}` }] as const)} />;
}
