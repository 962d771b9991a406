/** The Compose projects that `skein up` has deployed. */
import type { JSX } from 'preact';
import type { Stored } from '../../api/object.js';
import { PROJECT_LABEL } from '../../api/skein/compose-labels.js';
import type { Component } from '../../api/summaries/applications.js';
import type { Pod } from '../../api/types/core-v1.js';
import { useObjects } from '../app.js';
import { PODS, CRON_JOBS, BACKUP_SCHEDULES, PROJECTS, SECRETS } from '../kinds.js';
import { matches } from '../model/filter.js';
import { Addresses, Applications, RUNNING_COLUMNS, useApplications } from '../parts/applications.js';
import { Detail, Missing } from '../parts/detail.js';
import { ListPage, useFilter } from '../parts/list-page.js';
import { Log } from '../parts/log.js';
import { Problems } from '../parts/problem.js';
import { Facts } from '../parts/small.js';
import { Table, type Column } from '../parts/table.js';
import { Tabs } from '../parts/tabs.js';
import { placeOf } from '../places.js';
import { useProblemsIn } from '../problems.js';
import { useSteady } from './pod.js';
import { POD_COLUMNS, podHref } from './pods.js';
import { ProjectBackups } from './project/backups.js';
import { CommandButtons, CommandOutput, useCommands } from './project/commands.js';
import { ProjectVariables } from './project/variables.js';
import { ProjectVersions } from './project/versions.js';
import { GitCommit, ProjectGit, useGitReport } from './project/git.js';
import { useVolumes, VolumeTable } from './volumes.js';
import { ProjectJobs } from './project/jobs.js';
import { ProjectUsage } from './project/usage.js';
import { ProjectImages } from './project/images.js';
import { useAllowed } from '../parts/use-allowed.js';
import { LastOperation } from './project/operation.js';
import { useOwnNamespaces } from '../own-namespaces.js';
import { type Subject } from '../../api/problems/problem.js';

interface Named {
  readonly namespace: string;
  readonly project: string;
}

/** A user with rights in single namespaces cannot list the projects of all at once. */
export function Projects(): JSX.Element {
  const own = useOwnNamespaces() ?? [];
  if (own.length < 2) return <ListedProjects />;
  return (
    <>
      <header class="page">
        <h1>Projects</h1>
      </header>
      {own.map((namespace) => (
        <ProjectsIn key={namespace} namespace={namespace} />
      ))}
    </>
  );
}

function ProjectsIn({ namespace }: { readonly namespace: string }): JSX.Element {
  const { applications, complete } = useApplications(namespace);
  const items = applications.filter(({ kind }) => kind === 'Compose');
  return (
    <Applications
      label={`Projects in ${namespace}`}
      items={items}
      empty={complete ? `No project runs in ${namespace}.` : 'Loading …'}
    />
  );
}

function ListedProjects(): JSX.Element {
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

function Project({ namespace, project }: Named): JSX.Element {
  const { applications, complete, failure } = useApplications(namespace);
  const commands = useCommands(namespace);
  const allPods = useObjects(PODS, { namespace }).all.value;
  const pods = allPods.filter(({ metadata }) => metadata.labels?.[PROJECT_LABEL] === project);
  const cronJobs = useObjects(CRON_JOBS, { namespace }).all.value.filter(
    ({ metadata }) => metadata.labels?.[PROJECT_LABEL] === project,
  );
  const found = applications.find((one) => one.project === project);
  // Jobs, certificates and volumes are no components, but a project usually has its namespace to itself.
  const isOfOther = (about: Subject) =>
    applications.some(
      (one) => one !== found && one.components.some(({ kind, name }) => kind === about.kind && name === about.name),
    );
  const problems = useProblemsIn(namespace).filter(({ about }) => !isOfOther(about));
  const { operation } =
    useObjects(PROJECTS, { namespace }).all.value.find(({ metadata }) => metadata.name === project)?.status ?? {};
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
      <CommandOutput commands={commands} />
      {commands.run ? undefined : <LastOperation of={found} operation={operation} />}
      <Problems items={problems} />
      <Facts
        of={[
          ['Namespace', namespace],
          ['Ready', `${ready} of ${wanted}`],
          ['Commit', git && <GitCommit of={git} project={project} />],
          ['Addresses', addresses.length > 0 ? <Addresses of={addresses} /> : undefined],
        ]}
      />
      <Tabs
        label="About the project"
        tabs={[
          {
            id: 'services',
            title: 'Services',
            show: () => <ProjectServices components={components} />,
          },
          {
            id: 'pods',
            title: 'Pods',
            show: () => <ProjectPods pods={pods} />,
          },
          ...(cronJobs.length > 0
            ? [{ id: 'jobs', title: 'Jobs', show: () => <ProjectJobs namespace={namespace} cronJobs={cronJobs} /> }]
            : []),
          { id: 'usage', title: 'Usage', show: () => <ProjectUsage namespace={namespace} /> },
          ...(git ? [{ id: 'git', title: 'Git', show: () => <ProjectGit of={git} /> }] : []),
          { id: 'volumes', title: 'Volumes', show: () => <ProjectVolumes namespace={namespace} project={project} /> },
          { id: 'log', title: 'Log', show: () => <ProjectLog namespace={namespace} project={project} /> },
          ...(mayReadSecrets
            ? [{ id: 'variables', title: 'Variables', show: () => <ProjectVariables of={found} git={git} /> }]
            : []),
          {
            id: 'versions',
            title: 'Versions',
            show: () => <ProjectVersions revision={revision} of={found} commands={commands} />,
          },
          {
            id: 'images',
            title: 'Images',
            show: () => <ProjectImages key={revision} of={found} commands={commands} />,
          },
          ...(mayBackUp
            ? [{ id: 'backups', title: 'Backups', show: () => <ProjectBackups namespace={namespace} /> }]
            : []),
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
    empty=""
  />
);

const ProjectPods = ({ pods }: { readonly pods: readonly Stored<Pod>[] }): JSX.Element => (
  <Table
    label="Pods"
    items={pods}
    columns={POD_COLUMNS.filter(({ title }) => title !== 'Namespace')}
    keyOf={({ metadata }) => metadata.uid}
    hrefOf={podHref}
    empty="It has no pods now."
  />
);

function ProjectVolumes({ namespace, project }: Named): JSX.Element {
  const { volumes, complete } = useVolumes(namespace);
  const own = volumes.filter((one) => one.project === project);
  return <VolumeTable volumes={own} empty={complete ? 'It has no volumes.' : 'Loading …'} />;
}

function ProjectLog({ namespace, project }: Named): JSX.Element {
  return <Log sources={useSteady([{ namespace, labelSelector: `${PROJECT_LABEL}=${project}` }] as const)} />;
}
