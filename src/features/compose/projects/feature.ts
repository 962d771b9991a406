/** Compose projects on a full peer (ADR 85). The deployment engine is loaded for the first operation. */
import type { Clock } from '../../../base/clock.js';
import { ServiceGroup, type Service } from '../../../base/lifecycle.js';
import type { Random } from '../../../base/random.js';
import { badRequest, notFoundPath } from '../../../api/errors.js';
import { CUSTOMRESOURCEDEFINITIONS, DEPLOYMENTS, SECRETS, type ResourceRef } from '../../../api/resource.js';
import { PROJECT_COMMANDS, PROJECT_FACTS_PATH } from '../../../api/skein/project-commands.js';
import {
  MAX_OPERATION_BYTES,
  OPERATION_CALLS,
  PROJECT_DEFINITION,
  PROJECTS,
  PROJECTS_PATH,
} from '../../../api/skein/projects.js';
import { dns1123Label } from '../../../api/names.js';
import type { Client } from '../../../client/client.js';
import { Controller } from '../../../client/controller.js';
import { Informer } from '../../../client/informer.js';
import type { Target } from '../../../control/apiserver/http/access.js';
import { sendJson } from '../../../control/apiserver/http/response.js';
import type { Route, RouteCall } from '../../../control/apiserver/http/routes.js';
import type { ControllerEnvironment } from '../../../control/controllers/deps.js';
import type { Feature } from '../../feature.js';
import { majorityState } from '../../../cluster/majority-state.js';
import type { Replica } from '../../../store/replication/replica.js';
import { ownApi, type ConnectAs, type Keys } from './own-api.js';
import { ownNamespacesRoute } from './own-namespaces.js';
import { json } from '../../../control/apiserver/http/admin-routes.js';

export interface ProjectsDeps {
  readonly client: Client;
  readonly clock: Clock;
  readonly random: Random;
  readonly hasMajority: () => boolean;
  readonly connectAs: ConnectAs;
}

function placeOf({ pathname }: URL) {
  const [namespace = '', project = '', word, ...more] = pathname.slice(PROJECTS_PATH.length + 1).split('/');
  const [call, command] = [OPERATION_CALLS.find((one) => one === word), PROJECT_COMMANDS.find((one) => one === word)];
  const isValid = more.length === 0 && dns1123Label(namespace).length === 0 && /^[\w-]{1,253}$/.test(project);
  return isValid && (call ?? command) ? { namespace, project, call, command } : undefined;
}

const targetIn = (namespace: string, verb: Target['verb'], { group, version, resource }: ResourceRef): Target => ({
  verb,
  path: { group, version, resource, namespace, name: '', subresource: '', rest: '' },
});

/** This only decides who may ask. Each request of an operation is authorized by itself. */
function targetOf(url: URL): Target | undefined {
  const { namespace, call } = placeOf(url) ?? {};
  if (namespace === undefined) return undefined;
  return call === 'history' ? targetIn(namespace, 'list', PROJECTS) : targetIn(namespace, 'patch', DEPLOYMENTS);
}

function factsRoute({ client }: ProjectsDeps): Route {
  const namespaceOf = ({ searchParams }: URL) => searchParams.get('namespace') ?? '';
  return {
    methods: ['GET'],
    path: PROJECT_FACTS_PATH,
    access: (url) => targetIn(namespaceOf(url), 'list', PROJECTS),
    body: 'none',
    deadlineMs: 60_000,
    serve: json(async ({ url }) => {
      if (dns1123Label(namespaceOf(url)).length > 0) throw badRequest('namespace must be the name of a namespace');
      return (await import('./facts.js')).projectFacts(client, namespaceOf(url), url.searchParams.get('project') ?? '');
    }),
  };
}

export function projectRoutes(deps: ProjectsDeps): Route[] {
  async function serve(asked: RouteCall): Promise<void> {
    const { request, response, url, body, user, isAllowed } = asked;
    const place = placeOf(url);
    if (!place || !user) throw notFoundPath();
    const { call, command, ...where } = place;
    const caller = { ...deps, ...where, user, mayReadSecrets: isAllowed(targetIn(where.namespace, 'list', SECRETS)) };
    if (command) return (await import('./dashboard-commands.js')).serveCommand(caller, command, asked);
    if (call === 'history')
      return sendJson(request, response, 200, await (await import('./history-call.js')).history(caller));
    const { answer } = await import('./operation-calls.js');
    if (call) await sendJson(request, response, 200, await answer(caller, call, body));
  }
  const [path, body] = [`${PROJECTS_PATH}/*`, { maxBytes: MAX_OPERATION_BYTES }];
  return [
    { methods: ['POST'], path, access: targetOf, body, deadlineMs: 'none', longRunning: true, serve },
    ownNamespacesRoute(deps),
    factsRoute(deps),
  ];
}

/** Starts the controller once the cluster has the definition of projects. */
function starter(term: ControllerEnvironment, { connectAs }: ProjectsDeps): Service {
  const fieldSelector = `metadata.name=${PROJECT_DEFINITION.metadata.name}`;
  const definitions = new Informer(term, CUSTOMRESOURCEDEFINITIONS, { fieldSelector });
  let running: Service | undefined;
  const controller = new Controller(term, {
    name: 'projects-starter',
    waitFor: [definitions],
    async reconcile() {
      if (running) return;
      running = (await import('./controller.js')).projectsController({ ...term, connectAs });
      await running.start();
    },
  });
  definitions.addHandler({ onUpsert: () => controller.queue.add('start') });
  const started: Service = { name: 'projects', start: () => Promise.resolve(), stop: async () => running?.stop() };
  return new ServiceGroup('projects-starter', [started, controller, definitions], term.log);
}

export const projectsFeature = (deps: ProjectsDeps): Feature => ({
  routes: projectRoutes(deps),
  whileElected: (term) => starter(term, deps),
});

interface PeerParts extends Pick<ProjectsDeps, 'client' | 'clock' | 'random'> {
  readonly replica: Pick<Replica, 'registry' | 'view'>;
  /** The URL of this peer's API. */
  readonly server: string;
  readonly keyring: Keys;
}

export function createProjects({ client, clock, random, replica, server, keyring }: PeerParts) {
  const hasMajority = () => majorityState(replica.registry, replica.view?.voters ?? []).held;
  const connectAs = ownApi(clock, server, keyring);
  return { ...projectsFeature({ client, clock, random, hasMajority, connectAs }), connectAs };
}
