/**
 * What a project's user may do with its data (ADR 84): points, rewinding, and the project's part of the trash. The
 * nodes' methods are for administrators, so a peer calls them after it has tied each volume to the namespace.
 */
import { notFoundPath } from '../../../api/errors.js';
import { dns1123Label } from '../../../api/names.js';
import { PERSISTENTVOLUMECLAIMS } from '../../../api/resource.js';
import { DATA_ACTIONS, PROJECT_DATA_PATH, type DataAction } from '../../../api/storage/points.js';
import type { Target } from '../../../control/apiserver/http/access.js';
import { sendJson } from '../../../control/apiserver/http/response.js';
import type { Route, RouteCall } from '../../../control/apiserver/http/routes.js';
import type { ProjectDataDeps } from './claims.js';

const MAX_BODY_BYTES = 256 * 1024;
/** For all users together. A namespace gets half. */
const MAX_REQUESTS = 16;

function requestOf({ pathname }: URL): { readonly namespace: string; readonly action: DataAction } | undefined {
  const [namespace = '', action = '', ...more] = pathname.slice(PROJECT_DATA_PATH.length + 1).split('/');
  const isValid = more.length === 0 && dns1123Label(namespace).length === 0 && Object.hasOwn(DATA_ACTIONS, action);
  return isValid ? { namespace, action: action as DataAction } : undefined;
}

function onClaims(verb: Target['verb'], namespace: string): Target {
  const { group, version, resource } = PERSISTENTVOLUMECLAIMS;
  return { verb, path: { group, version, resource, namespace, name: '', subresource: '', rest: '' } };
}

export function projectDataRoutes(deps: ProjectDataDeps): Route[] {
  const running: string[] = [];

  async function serve({ request, response, url, body, isAllowed }: RouteCall): Promise<void> {
    const asked = requestOf(url);
    if (!asked) throw notFoundPath();
    const { namespace, action } = asked;
    const { answer, tooMany } = await import('./actions.js');
    if (running.length >= MAX_REQUESTS || running.filter((one) => one === namespace).length >= MAX_REQUESTS / 2)
      throw tooMany();
    running.push(namespace);
    try {
      const mayCreateIn = (other: string) => isAllowed(onClaims('create', other));
      await sendJson(request, response, 200, await answer({ ...deps, namespace, mayCreateIn }, action, body));
    } finally {
      running.splice(running.indexOf(namespace), 1);
    }
  }

  const access = (url: URL) => {
    const asked = requestOf(url);
    return asked && onClaims(DATA_ACTIONS[asked.action], asked.namespace);
  };
  const path = `${PROJECT_DATA_PATH}/*`;
  return [{ methods: ['POST'], path, access, body: { maxBytes: MAX_BODY_BYTES }, deadlineMs: 10 * 60_000, serve }];
}
