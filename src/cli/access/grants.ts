/** Makes, lists and revokes grants with the rights of the user who runs the command. */
import { isAlreadyExists, isNotFound } from '../../api/errors.js';
import type { Stored } from '../../api/object.js';
import { NAMESPACES, SERVICEACCOUNTS } from '../../api/resource.js';
import { RUNNER_LABEL } from '../../api/skein/git-sources.js';
import type { RoleBinding } from '../../api/types/rbac-v1.js';
import { rfc3339 } from '../../base/clock.js';
import { pathOf, type HttpClient } from '../../client/http-client.js';
import { unless } from '../../compose/deploy/project-client.js';
import { CliError } from '../failure.js';
import { POD_SECURITY } from '../git/objects.js';
import {
  ACCESS_NAMESPACE,
  accountOf,
  bindingsOf,
  BUILD_ROLE,
  buildRoleOf,
  CLUSTER_ROLES,
  CLUSTER_ROLE_BINDINGS,
  EXPIRES,
  GRANT_LABEL,
  resourceOf,
  ROLE_BINDINGS,
  ROLES,
  type Grant,
} from './objects.js';

export interface ListedGrant {
  readonly name: string;
  readonly right: string;
  readonly projects: readonly string[];
  readonly expires: string;
}

async function bindings(client: HttpClient, labelSelector: string): Promise<Stored<RoleBinding>[]> {
  const lists = [ROLE_BINDINGS, CLUSTER_ROLE_BINDINGS].map((resource) => client.list(resource, { labelSelector }));
  return (await Promise.all(lists)).flatMap(({ items }) => items);
}

export async function listGrants(client: HttpClient): Promise<ListedGrant[]> {
  const { items } = await client.list(SERVICEACCOUNTS, { namespace: ACCESS_NAMESPACE });
  const byGrant = Map.groupBy(
    await bindings(client, GRANT_LABEL),
    ({ metadata }) => metadata.labels?.[GRANT_LABEL] ?? '',
  );
  return items.flatMap(({ metadata: { name, annotations } }) => {
    const expires = annotations?.[EXPIRES];
    if (expires === undefined) return [];
    const all = byGrant.get(name) ?? [];
    const build = all.find(({ roleRef }) => roleRef.name.startsWith(BUILD_ROLE));
    const own = all.filter((one) => one !== build);
    const right =
      (own.some(({ roleRef }) => roleRef.name !== ROLES.view) ? 'deploy' : 'view') +
      (build ? `,build:${build.roleRef.name.slice(BUILD_ROLE.length)}` : '');
    return { name, right, expires, projects: own.map(({ metadata }) => metadata.namespace || '*') };
  });
}

/** The account goes first, which ends its tokens. Resolves with whether there was anything to revoke. */
export async function revokeGrant(client: HttpClient, name: string): Promise<boolean> {
  const account = await client.get(SERVICEACCOUNTS, ACCESS_NAMESPACE, name).catch(unless(isNotFound));
  const isGrant = account?.metadata.annotations?.[EXPIRES] !== undefined;
  if (isGrant) await client.delete(SERVICEACCOUNTS, ACCESS_NAMESPACE, name).catch(unless(isNotFound));
  const own = await bindings(client, `${GRANT_LABEL}=${name}`);
  for (const { metadata } of own)
    await client.delete(resourceOf({ metadata }), metadata.namespace || '', metadata.name).catch(unless(isNotFound));
  return isGrant || own.length > 0;
}

/** Throws if a namespace is not a project's. Resolves with those whose pods are not confined yet. */
export async function checkNamespaces(client: HttpClient, namespaces: readonly string[]): Promise<string[]> {
  const open: string[] = [];
  for (const name of namespaces) {
    const found = await client.get(NAMESPACES, '', name).catch(unless(isNotFound));
    const { labels = {}, deletionTimestamp } = found?.metadata ?? {};
    if (name.startsWith('kube-') || name === ACCESS_NAMESPACE || labels[RUNNER_LABEL])
      throw new CliError(`the namespace ${name} is the cluster's own, and no project's`);
    if (deletionTimestamp) throw new CliError(`the namespace ${name} is being deleted; try again when it is gone`);
    if (!['baseline', 'restricted'].includes(labels[POD_SECURITY] ?? '')) open.push(name);
  }
  return open;
}

const CONFINED = { metadata: { labels: { [POD_SECURITY]: 'baseline' } } };

/** Makes the API server warn of the pods that {@link confine} would keep from starting again. */
export async function tryConfining(client: HttpClient, name: string): Promise<void> {
  const call = { method: 'PATCH', path: pathOf(NAMESPACES, '', name), query: { dryRun: 'All' } };
  const body = { body: JSON.stringify(CONFINED), contentType: 'application/merge-patch+json' };
  await client.connection.request({ ...call, ...body }).catch(unless(isNotFound));
}

/** Without this, whoever may create a pod can be root on a machine. */
export async function confine(client: HttpClient, name: string): Promise<void> {
  await client.create(NAMESPACES, { metadata: { name } }).catch(unless(isAlreadyExists));
  await client.patch(NAMESPACES, '', name, 'merge', CONFINED);
}

/** The name must be free. */
export async function createGrant(
  client: HttpClient,
  grant: Grant,
  lifeMs: number,
  nowMs: number,
): Promise<{ readonly token: string; readonly expires: string }> {
  for (const name of [ACCESS_NAMESPACE, ...grant.namespaces])
    await client.create(NAMESPACES, { metadata: { name } }).catch(unless(isAlreadyExists));
  await client.create(SERVICEACCOUNTS, accountOf(grant, rfc3339(nowMs + lifeMs)));
  if (grant.builder) await client.create(CLUSTER_ROLES, buildRoleOf(grant.builder)).catch(unless(isAlreadyExists));
  for (const binding of bindingsOf(grant)) await client.create(resourceOf(binding), binding);
  const spec = { expirationSeconds: Math.round(lifeMs / 1000) };
  const { status } = await client.connection.json<{ status: { token: string; expirationTimestamp: string } }>({
    method: 'POST',
    path: pathOf(SERVICEACCOUNTS, ACCESS_NAMESPACE, grant.name, 'token'),
    body: JSON.stringify({ apiVersion: 'authentication.k8s.io/v1', kind: 'TokenRequest', spec }),
  });
  // The cluster may allow only a shorter life.
  const annotations = { [EXPIRES]: status.expirationTimestamp };
  await client.patch(SERVICEACCOUNTS, ACCESS_NAMESPACE, grant.name, 'merge', { metadata: { annotations } });
  return { token: status.token, expires: status.expirationTimestamp };
}
