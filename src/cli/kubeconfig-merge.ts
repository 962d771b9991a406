/** Adds the administrator's entries of one cluster to a kubeconfig. It never changes which cluster a name means. */
import { SHARED_CONTEXT } from '../api/previous-release.js';
import { SHARED_NAMES } from '../api/skein/cluster-name.js';
import { isRecord } from '../base/is-record.js';
import { CliError } from './failure.js';
import { listOf, LISTS, type Content } from './kubeconfig-file.js';
import { isSameCluster, type ClusterEntry } from './same-cluster.js';

type List = keyof typeof LISTS;

function fieldsOf(content: Content, list: List, name: unknown): Content | undefined {
  const fields = listOf(content, list).find((entry) => entry.name === name)?.[LISTS[list]];
  return isRecord(fields) ? fields : undefined;
}

function clusterEntry(content: Content, name: unknown): ClusterEntry | undefined {
  const fields = fieldsOf(content, 'clusters', name);
  if (!fields) return undefined;
  const { server, 'certificate-authority-data': ca } = fields;
  return {
    name: String(name),
    server: String(server),
    ca: typeof ca === 'string' ? Buffer.from(ca, 'base64').toString() : undefined,
  };
}

/** Replaces the entry of that name in its place, or appends it. */
function withEntry(content: Content, list: List, name: unknown, fields: Content): Content {
  const entry = { name, [LISTS[list]]: fields };
  const present = listOf(content, list);
  const isPresent = present.some((one) => one.name === name);
  return {
    ...content,
    [list]: isPresent ? present.map((one) => (one.name === name ? entry : one)) : [...present, entry],
  };
}

/**
 * Pure. `admin` is an agent's kubeconfig; its current context is added as `name`, and becomes the current one. Contexts
 * that hold this cluster's credentials under the shared user's name get the new ones. Throws if a name is taken.
 */
export function withAdministrator(content: Content, admin: Content, name = String(admin['current-context'])): Content {
  const { cluster, user } = fieldsOf(admin, 'contexts', admin['current-context']) ?? {};
  const ours = clusterEntry(admin, cluster);
  if (!ours) throw new CliError("the agent's kubeconfig names no cluster");
  const isOurs = (clusterName: unknown) => {
    const entry = clusterEntry(content, clusterName);
    return entry !== undefined && isSameCluster(entry, ours);
  };
  if (fieldsOf(content, 'clusters', cluster) && !isOurs(cluster))
    throw new CliError(`it has another cluster named "${ours.name}": write to another file`);
  const taken = fieldsOf(content, 'contexts', name);
  if (taken && !(isOurs(taken['cluster']) && [user, SHARED_NAMES.user].includes(taken['user'])))
    throw new CliError(`its context "${name}" is for another cluster or user: choose another name with --name`);

  let merged: Content = { apiVersion: 'v1', kind: 'Config', ...content, 'current-context': name };
  const [presentCluster, newCluster] = [content, admin].map((one) => fieldsOf(one, 'clusters', cluster));
  // Settings such as a proxy stay, but kubectl refuses a second way to verify the server.
  const { 'certificate-authority': _file, 'insecure-skip-tls-verify': _skip, ...settings } = presentCluster ?? {};
  merged = withEntry(merged, 'clusters', cluster, { ...settings, ...newCluster });
  if (user !== undefined) merged = withEntry(merged, 'users', user, fieldsOf(admin, 'users', user) ?? {});
  const outdated = listOf(content, 'contexts')
    .map((entry) => entry.name)
    .filter((one) => {
      const fields = fieldsOf(content, 'contexts', one);
      return fields?.['user'] === SHARED_NAMES.user && isOurs(fields['cluster']);
    });
  const alias = fieldsOf(content, 'contexts', SHARED_CONTEXT) ? [] : [SHARED_CONTEXT];
  for (const one of [name, ...outdated, ...alias])
    merged = withEntry(merged, 'contexts', one, { ...fieldsOf(content, 'contexts', one), cluster, user });
  return merged;
}
