/** Gives namespaces to a source and takes them back. A repository chooses their names, so none is taken unasked. */
import { isAlreadyExists } from '../../api/errors.js';
import { CONFIGMAPS, NAMESPACES } from '../../api/resource.js';
import { PREVIEW_LABEL, REPORT, RUNNER_LABEL, SOURCE_LABEL, type GitSettings } from '../../api/skein/git-sources.js';
import { unless } from '../../compose/deploy/project-client.js';
import { CliError } from '../failure.js';
import { allowPaths, refuseRaisingGrants } from './access.js';
import { POD_SECURITY, previewLimits, projectRights, type Wanted } from './objects.js';
import { unlessMissing, type GitSource } from '../../git/source.js';

/** Throws unless the namespace is new, the source's own, or among the `adopted`. */
export async function checkNamespace(
  source: GitSource,
  name: string,
  settings: GitSettings,
  adopted: readonly string[] = [],
): Promise<void> {
  const { previews } = settings;
  const found = await source.find(NAMESPACES, '', name);
  const { labels = {}, deletionTimestamp } = found?.metadata ?? {};
  const owner = labels[SOURCE_LABEL];
  const refusal = (text: string) => new CliError(`the namespace ${name} ${text}`);
  if (name.startsWith('kube-') || labels[RUNNER_LABEL]) throw refusal("is the cluster's own; choose another name");
  if (deletionTimestamp) throw refusal('is being deleted; try again when it is gone');
  if (found) await refuseRaisingGrants(source, found.metadata, settings);
  if (!found || (owner === source.name && (labels[PREVIEW_LABEL] === name) === (previews !== undefined))) return;
  if (owner !== undefined) throw refusal(`belongs to the Git source ${owner}`);
  if (previews) throw refusal('exists, and previews would empty it; choose another name for the source');
  if (!adopted.includes(name))
    throw refusal(
      `exists; with --adopt ${name}, whoever can push controls everything in it, including its Secrets and volumes`,
    );
}

export async function grant(source: GitSource, name: string, settings: GitSettings): Promise<void> {
  const { isPrivileged, previews } = settings;
  const { client } = source;
  const found = await source.find(NAMESPACES, '', name);
  const confined = found?.metadata.labels?.[POD_SECURITY] === 'restricted' ? 'restricted' : 'baseline';
  const labels = {
    [SOURCE_LABEL]: source.name,
    [POD_SECURITY]: isPrivileged ? 'privileged' : confined,
    ...(previews && { [PREVIEW_LABEL]: name }),
  };
  if (!found) await client.create(NAMESPACES, { metadata: { name, labels } });
  // The pods that run get their exceptions before the level that they need them for.
  await allowPaths(source, name, settings);
  if (found) await client.patch(NAMESPACES, '', name, 'merge', { metadata: { labels } });
  // An administrator may have changed the limits since.
  for (const wanted of previews ? previewLimits(source.name, name) : [])
    await client.create(...wanted).catch(unless(isAlreadyExists));
  await source.apply(...projectRights(source.name, name));
}

export async function deleteAll({ client }: GitSource, objects: readonly Wanted[]): Promise<void> {
  for (const [resource, { metadata }] of objects)
    await client.delete(resource, metadata.namespace ?? '', metadata.name ?? '').catch(unlessMissing);
}

/** The project keeps running, and its namespace keeps its level of Pod Security. */
export async function revoke(source: GitSource, namespace: string): Promise<void> {
  await deleteAll(source, [
    projectRights(source.name, namespace),
    [CONFIGMAPS, { metadata: { namespace, name: REPORT } }],
  ]);
  await source.client.patch(NAMESPACES, '', namespace, 'merge', { metadata: { labels: { [SOURCE_LABEL]: null } } });
}

export const namespacesOf = async ({ client, name }: GitSource) =>
  (await client.list(NAMESPACES, { labelSelector: `${SOURCE_LABEL}=${name}` })).items.map(({ metadata }) => metadata);
