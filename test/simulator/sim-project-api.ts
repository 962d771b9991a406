/** What the deployment engine takes for an HTTP client: a peer's API and its routes for projects, in the process. */
import { ApiError } from '../../src/api/errors.js';
import type { ResourceRef } from '../../src/api/resource.js';
import * as resources from '../../src/api/resource.js';
import { PROJECTS_PATH } from '../../src/api/skein/projects.js';
import { PROJECT_DATA_PATH } from '../../src/api/storage/points.js';
import type { Client } from '../../src/client/client.js';
import type { HttpClient } from '../../src/client/http-client.js';
import type { HttpCall } from '../../src/client/http-connection.js';
import { KINDS } from '../../src/compose/translate/kinds.js';
import type { InProcessClient } from '../../src/control/apiserver/client.js';
import type { Json } from '../unit/compose/project.js';

export interface ProjectPeer {
  readonly client: Client;
  operation(call: string, body: Buffer): Promise<unknown>;
  data(action: string, body: Json): Promise<unknown>;
}

/** Carries a request to a peer, or rejects. */
export type Carry = <T>(request: (peer: ProjectPeer) => Promise<T>) => Promise<T>;

const RESOURCES: readonly ResourceRef[] = [...KINDS, resources.PODS, resources.REPLICASETS];

function serve(peer: ProjectPeer, { method, path, query = {}, body = '{}' }: HttpCall): Promise<unknown> {
  const [last = '', text] = [path.split('/').at(-1), body as string];
  if (path.startsWith(PROJECTS_PATH)) return peer.operation(last, Buffer.from(text));
  if (path.startsWith(PROJECT_DATA_PATH)) return peer.data(last, JSON.parse(text));
  if (last === 'selfsubjectaccessreviews') return Promise.resolve({ status: { allowed: true } });
  const [namespace = '', plural, name = ''] = path.split('/namespaces/')[1]!.split('/');
  const object = JSON.parse(text);
  const how =
    method === 'PATCH' ? ({ verb: 'patch', patch: 'apply', force: true } as const) : { verb: 'create' as const };
  const options = { fieldManager: String(query['fieldManager']), dryRun: query['dryRun'] === 'All', unowned: false };
  const resource = RESOURCES.find((one) => one.resource === plural)!;
  // A component's client has no server-side apply with force.
  return (peer.client as InProcessClient)['write'](resource, { ...how, ...options, namespace, name, object });
}

export function projectApi(carry: Carry): HttpClient {
  let isClosed = false;
  const sent: Carry = async (request) => {
    if (isClosed) throw new ApiError(503, 'ServiceUnavailable', 'the connection was closed');
    return JSON.parse(JSON.stringify(await carry(request)) ?? 'null');
  };
  const json = (call: HttpCall) => sent((peer) => serve(peer, call));
  const stream = () => Promise.reject(new ApiError(404, 'NotFound', 'a simulation has no logs'));
  const methods = (['get', 'list', 'create', 'patch', 'delete'] as const).map((name) => [
    name,
    async (resource: ResourceRef, ...rest: unknown[]) => {
      const answer: Json = await sent(({ client }) => (client[name] as Json)(resource, ...rest));
      return answer?.items ? { items: answer.items.map((one: Json) => ({ kind: resource.kind, ...one })) } : answer;
    },
  ]);
  return {
    ...Object.fromEntries(methods),
    connection: { json, request: json, stream },
    close: () => (isClosed = true),
  };
}
