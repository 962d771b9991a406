/** What peers ask other registries: whether a login works, and whether a tag has moved (ADR 91). */
import * as z from 'zod/mini';
import { ApiError, badRequest } from '../../api/errors.js';
import type { Stored } from '../../api/object.js';
import {
  CONFIGMAPS,
  CRONJOBS,
  DAEMONSETS,
  DEPLOYMENTS,
  JOBS,
  SECRETS,
  STATEFULSETS,
  type ResourceRef,
  NAMESPACES,
} from '../../api/resource.js';
import { PROJECT_LABEL } from '../../api/skein/compose-labels.js';
import { ALERTS_KEY, NEWS, newsIn, OUTDATED_PATH, UPDATE_ANNOTATION } from '../../api/skein/image-news.js';
import { LOGIN_CHECK_PATH } from '../../api/skein/registry-logins.js';
import type { Clock } from '../../base/clock.js';
import type { Client } from '../../client/client.js';
import { Controller } from '../../client/controller.js';
import { sealedInformer, TenantWork, type TenantWorkDeps } from '../../client/tenant-work.js';
import { sendJson } from '../../control/apiserver/http/response.js';
import type { Route, RouteCall } from '../../control/apiserver/http/routes.js';
import type { SharedDeps } from '../../control/controllers/deps.js';
import type { ConnectAs } from '../compose/projects/own-api.js';
import type { Feature } from '../feature.js';
import type { Registries } from './registries.js';
import type { Watcher } from './watcher.js';

interface Deps extends TenantWorkDeps {
  readonly client: Client;
  readonly clock: Clock;
  readonly connectAs: ConnectAs;
}

const MAX_REQUESTS_PER_NAMESPACE = 2;
const loginSchema = z.object({ registry: z.string(), username: z.string(), password: z.string() });
const namespaceIn = (url: URL) => url.searchParams.get('namespace') ?? '';

function loginIn(body: Buffer) {
  try {
    return loginSchema.parse(JSON.parse(body.toString()));
  } catch {
    // The parser's message would quote the password.
    throw badRequest('the body must have registry, username and password');
  }
}

export function imageRoutes(deps: Deps, registries: () => Promise<Registries>): Route[] {
  const tenants = new TenantWork(deps, 'outdated');
  const running: string[] = [];
  const route = (
    verb: 'create' | 'list',
    { group, version, resource }: ResourceRef,
    answer: (call: RouteCall) => Promise<object>,
  ) => ({
    access: (url: URL) => ({
      verb,
      path: { group, version, resource, namespace: namespaceIn(url), name: '', subresource: '', rest: '' },
    }),
    deadlineMs: 10 * 60_000,
    async serve(call: RouteCall) {
      const namespace = namespaceIn(call.url);
      if (running.filter((one) => one === namespace).length >= MAX_REQUESTS_PER_NAMESPACE)
        throw new ApiError(429, 'TooManyRequests', 'the registries are being asked already; try again');
      running.push(namespace);
      const value = await answer(call).finally(() => running.splice(running.indexOf(namespace), 1));
      await sendJson(call.request, call.response, 200, value);
    },
  });
  const check = route('create', SECRETS, async ({ body }) => (await registries()).check(loginIn(body)));
  const outdated = route('list', DEPLOYMENTS, async ({ url }) => ({
    items: await (await import('./outdated.js')).tagStates(deps.client, tenants, await registries(), namespaceIn(url)),
  }));
  return [
    { methods: ['POST'], path: LOGIN_CHECK_PATH, body: { maxBytes: 65_536 }, ...check },
    { methods: ['GET'], path: OUTDATED_PATH, body: 'none', ...outdated },
  ];
}

/** The watcher is loaded when a service or the administrator asks for checks. */
export function imageNewsController(
  deps: SharedDeps,
  connectAs: ConnectAs,
  registries: () => Promise<Pick<Registries, 'digestOf'>>,
): Controller {
  const maps = sealedInformer(deps.informers.of(CONFIGMAPS));
  const kinds: ResourceRef[] = [DEPLOYMENTS, STATEFULSETS, DAEMONSETS, CRONJOBS, JOBS];
  const informers = kinds.map((kind) => sealedInformer(deps.informers.of(kind)));
  const news = () => maps.get(NEWS.namespace, NEWS.name);
  const startedMs = deps.clock.nowMs();
  const namespaces = deps.informers.of(NAMESPACES);
  let watcher: Promise<Watcher> | undefined;
  const load = async () =>
    new (await import('./watcher.js')).Watcher({
      ...deps,
      news,
      startedMs,
      registries: await registries(),
      workloads: (namespace) => informers.flatMap((one) => one.list(namespace)),
      update: async (tags) => (await import('./scheduled-update.js')).scheduledUpdate(deps, connectAs, tags),
    });
  const controller = new Controller(deps, {
    name: 'image-news',
    workers: 4,
    waitFor: [maps, namespaces, ...informers],
    subject: () => undefined,
    reconcile: async (namespace) => (await (watcher ??= load())).reconcile(namespace),
  });
  const asks = (one: Stored | undefined) => one?.metadata.annotations?.[UPDATE_ANNOTATION] !== undefined;
  function wake(one: Stored, before?: Stored): void {
    const { namespace = '', labels, ownerReferences } = one.metadata;
    if (labels?.[PROJECT_LABEL] === undefined || ownerReferences?.length) return;
    if (asks(one) || asks(before) || news()?.data?.[ALERTS_KEY] === 'on') controller.queue.add(namespace);
  }
  for (const informer of informers) informer.addHandler({ onUpsert: wake, onDelete: (one) => wake(one) });
  maps.addHandler({
    onUpsert(map, before) {
      if (map.metadata.name !== NEWS.name || map.metadata.namespace !== NEWS.namespace) return;
      if (before && before.data?.[ALERTS_KEY] === map.data?.[ALERTS_KEY]) return;
      for (const { namespace } of newsIn(map).values()) controller.queue.add(namespace);
      if (map.data?.[ALERTS_KEY] === 'on')
        for (const { metadata } of namespaces.list()) controller.queue.add(metadata.name);
    },
  });
  return controller;
}

export function createImages(deps: Deps): Feature {
  let loaded: Promise<Registries> | undefined;
  const registries = () => (loaded ??= import('./registries.js').then((one) => new one.Registries(deps.clock)));
  return {
    routes: imageRoutes(deps, registries),
    controller: (shared) => imageNewsController(shared, deps.connectAs, registries),
  };
}
