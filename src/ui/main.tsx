import { render, type JSX } from 'preact';
import { AppProvider, createApp, useApp } from './app.js';
import { Frame, type Door } from './frame.js';
import { listenToKeys } from './keys.js';
import { loadAll } from './parts/lazy.js';
import { ProblemsProvider } from './problems.js';
import './styles.css';
import { Alerts } from './views/alerts.js';
import { Apply } from './views/apply.js';
import { Cluster } from './views/cluster.js';
import { Conflicts } from './views/conflicts.js';
import { NodePage, Nodes } from './views/nodes.js';
import { Overview } from './views/overview.js';
import { Kinds, ObjectPage, ObjectsOfKind } from './views/objects.js';
import { PodPage } from './views/pod.js';
import { Pods } from './views/pods.js';
import { ProjectPage, Projects } from './views/projects.js';
import { ServicePage, Services } from './views/services.js';
import { SignIn } from './views/sign-in.js';
import { VolumePage, Volumes } from './views/volumes.js';
import { WorkloadPage } from './views/workload.js';
import { Workloads } from './views/workloads.js';

const DOORS: readonly Door[] = [
  { path: '', title: 'Overview' },
  { path: 'projects', title: 'Projects' },
  { path: 'workloads', title: 'Workloads' },
  { path: 'pods', title: 'Pods' },
  { path: 'services', title: 'Services' },
  { path: 'volumes', title: 'Volumes' },
  { path: 'nodes', title: 'Nodes' },
  { path: 'cluster', title: 'Cluster' },
  { path: 'alerts', title: 'Alerts' },
  { path: 'conflicts', title: 'Conflicts' },
  { path: 'objects', title: 'Objects' },
  { path: 'apply', title: 'Apply' },
];

/** The delay before loading what the first view does not need. */
const LOAD_ALL_MS = 3_000;

function viewOf([door = '', ...at]: readonly string[]): JSX.Element {
  const [a = '', b = '', c = '', d = '', e = ''] = at;
  switch (door) {
    case 'projects':
      return at.length === 2 ? <ProjectPage namespace={a} project={b} /> : <Projects />;
    case 'workloads':
      return at.length === 3 ? <WorkloadPage kind={a} namespace={b} name={c} /> : <Workloads />;
    case 'pods':
      return at.length === 2 ? <PodPage namespace={a} name={b} /> : <Pods />;
    case 'services':
      return at.length === 2 ? <ServicePage namespace={a} name={b} /> : <Services />;
    case 'volumes':
      return at.length === 2 ? <VolumePage namespace={a} name={b} /> : <Volumes />;
    case 'nodes':
      return at.length === 1 ? <NodePage name={a} /> : <Nodes />;
    case 'cluster':
      return <Cluster />;
    case 'alerts':
      return <Alerts />;
    case 'conflicts':
      return <Conflicts />;
    case 'apply':
      return <Apply />;
    case 'objects':
      if (at.length === 5) return <ObjectPage group={a} version={b} resource={c} namespace={d} name={e} />;
      return at.length === 3 ? <ObjectsOfKind group={a} version={b} resource={c} /> : <Kinds />;
    default:
      return <Overview />;
  }
}

function Page(): JSX.Element {
  const { api, router } = useApp();
  if (api.token.value === undefined) return <SignIn />;
  const { parts } = router.place.value;
  return (
    <ProblemsProvider key={api.session.value}>
      <Frame doors={DOORS}>
        <div key={parts.join('/')}>{viewOf(parts)}</div>
      </Frame>
    </ProblemsProvider>
  );
}

const app = createApp();
listenToKeys(app);
app.clock.timer(LOAD_ALL_MS, () => void loadAll().catch(() => undefined));
app.link.start();
app.usage.start();
app.cluster.start();
render(
  <AppProvider value={app}>
    <Page />
  </AppProvider>,
  document.body,
);
