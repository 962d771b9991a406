/** Lets a user who may not list the namespaces find their own projects. It names no others. */
import { DEPLOYMENTS, NAMESPACES } from '../../../api/resource.js';
import { OWN_NAMESPACES_PATH } from '../../../api/skein/project-commands.js';
import type { Client } from '../../../client/client.js';
import { json, WHO_AM_I } from '../../../control/apiserver/http/admin-routes.js';
import type { Route } from '../../../control/apiserver/http/routes.js';

export const ownNamespacesRoute = (deps: { readonly client: Client }): Route => ({
  methods: ['GET'],
  path: OWN_NAMESPACES_PATH,
  access: () => WHO_AM_I,
  body: 'none',
  deadlineMs: 60_000,
  serve: json(async ({ isAllowed }) => {
    const { group, version, resource } = DEPLOYMENTS;
    const { items } = await deps.client.list(NAMESPACES, { resourceVersion: '0' });
    const mayList = (namespace: string) =>
      isAllowed({ verb: 'list', path: { group, version, resource, namespace, name: '', subresource: '', rest: '' } });
    return { items: items.map(({ metadata }) => metadata.name).filter(mayList) };
  }),
});
