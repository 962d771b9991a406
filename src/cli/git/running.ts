/** What runs of a source's projects, which is not always what the runner has deployed. */
import { isForbidden } from '../../api/errors.js';
import type { KubeObject } from '../../api/object.js';
import { PROJECT_LABEL } from '../../api/skein/compose-labels.js';
import { objectName } from '../../api/skein/compose-names.js';
import { departureOf, type Departure } from '../../api/skein/git-running.js';
import { pinText, type GitSettings, type GitStatus } from '../../api/skein/git-sources.js';
import { printable } from '../../base/printable.js';
import { unless } from '../../compose/deploy/project-client.js';
import { WORKLOADS } from '../../compose/translate/kinds.js';
import type { GitSource } from '../../git/source.js';

/** By namespace. A project whose workloads the user may not list has none. */
export async function departuresOf(
  { client, name }: GitSource,
  { previews }: GitSettings,
  { deployments }: GitStatus,
): Promise<Record<string, Departure>> {
  const found: Record<string, Departure> = {};
  for (const deployment of deployments) {
    const { namespace } = deployment;
    const options = { namespace, labelSelector: `${PROJECT_LABEL}=${previews ? objectName(name) : namespace}` };
    const lists = await Promise.all(WORKLOADS.map((kind) => client.list<KubeObject>(kind, options))).catch(
      unless(isForbidden),
    );
    const workloads = lists?.flatMap(({ items }) => items);
    const departure = workloads && departureOf(deployment, workloads);
    if (departure) found[namespace] = departure;
  }
  return found;
}

/** A line for each project that does not run the last commit of the branch. */
export async function exceptionsOf(source: GitSource, settings: GitSettings, status: GitStatus): Promise<string[]> {
  const { name } = source;
  const pinned = (settings.pins ?? []).map(
    ({ namespace, ref }) => `${namespace} is pinned to ${pinText(ref)}; skein git deploy ${name} --latest ends that`,
  );
  const changed = Object.entries(await departuresOf(source, settings, status)).map(
    ([namespace, { text }]) => `${namespace} was changed by hand: ${text}; skein git sync ${name} --force undoes that`,
  );
  return [...pinned, ...changed].map((line) => `${printable(line)}.\n`);
}
