/** The shared networks, and the paths and ports of the machines, that `skein git add` gives to a project. */
import { posix } from 'node:path';
import { isForbidden } from '../../api/errors.js';
import type { ObjectMeta } from '../../api/object.js';
import { NAMESPACES, PODS } from '../../api/resource.js';
import { networkLabel } from '../../api/skein/compose-networks.js';
import { SOURCE_LABEL, type GitNeeds, type GitSettings } from '../../api/skein/git-sources.js';
import {
  ALLOWED_PATHS,
  ALLOWED_PORTS,
  allowedPathIn,
  allowedPathText,
  allowsPath,
  machineAccessOf,
  type AllowedPath,
} from '../../api/skein/machine-access.js';
import { printable } from '../../base/printable.js';
import { unless } from '../../compose/deploy/project-client.js';
import { NETWORK_KINDS } from '../../compose/translate/exposure.js';
import { isWithin, TIME_ZONE } from '../../git/machine-paths.js';
import { unlessMissing, type GitSource } from '../../git/source.js';
import { GRANT_LABEL, ROLE_BINDINGS, ROLES } from '../access/objects.js';
import { connect } from '../connection.js';
import type { CliContext } from '../context.js';
import { CliError } from '../failure.js';
import { confirm } from '../service.js';
import { POD_SECURITY } from './objects.js';
import type { AddFlags } from './settings.js';

const pathsOf = ({ allowedPaths = [] }: GitSettings): AllowedPath[] => [
  ...TIME_ZONE,
  ...allowedPaths.map(allowedPathIn),
];

/** A user who may not patch all namespaces can still add a source that needs no paths. */
export async function allowPaths({ client }: GitSource, namespace: string, settings: GitSettings): Promise<void> {
  const annotations = { [ALLOWED_PATHS]: settings.isPrivileged ? null : pathsOf(settings).map(allowedPathText).join() };
  await client
    .patch(NAMESPACES, '', namespace, 'merge', { metadata: { annotations } })
    .catch(unless((error) => isForbidden(error) && !settings.allowedPaths?.length));
}

/** Only its namespace confines a grant, so what the source gets there, the grant's holder gets too. */
export async function refuseRaisingGrants({ client }: GitSource, namespace: ObjectMeta, settings: GitSettings) {
  if (!['baseline', 'restricted'].includes(namespace.labels?.[POD_SECURITY] ?? '')) return;
  const { paths } = machineAccessOf(namespace);
  const added = (settings.allowedPaths ?? []).filter((one) => !allowsPath(paths, allowedPathIn(one)));
  if (!settings.isPrivileged && added.length === 0) return;
  const { items } = await client.list(ROLE_BINDINGS, { namespace: namespace.name ?? '', labelSelector: GRANT_LABEL });
  const holders = items.flatMap(({ metadata, roleRef }) =>
    roleRef.name === ROLES.deploy ? (metadata.labels?.[GRANT_LABEL] ?? []) : [],
  );
  if (holders.length === 0) return;
  const gain = settings.isPrivileged ? 'become root' : `reach ${added.join(', ')}`;
  throw new CliError(
    printable(
      `${holders.join(', ')} may deploy to ${namespace.name}, and would ${gain} on every node. ` +
        'Run skein access revoke first; if that is intended, grant the access again afterwards',
    ),
  );
}

/** Whoever may write to a directory can turn an allowed path inside it into a link to anywhere. */
export async function checkNesting({ client, name }: GitSource, { allowedPaths = [] }: GitSettings): Promise<void> {
  if (allowedPaths.length === 0) return;
  const own = allowedPaths.map(allowedPathIn);
  const others = (await client.list(NAMESPACES)).items
    .filter(({ metadata }) => metadata.labels?.[SOURCE_LABEL] !== name)
    .flatMap(({ metadata }) => machineAccessOf(metadata).paths);
  for (const one of own) {
    for (const other of [...own, ...others].filter(({ path }) => path !== one.path)) {
      const [outer, inner] = isWithin(one.path, other.path) ? [other, one] : [one, other];
      if (outer.isReadOnly || !isWithin(inner.path, outer.path)) continue;
      throw new CliError(
        printable(
          `${inner.path} and ${outer.path} cannot both be allowed, because a pod could replace the first with a link; allow ${outer.path}, which includes it`,
        ),
      );
    }
  }
}

function missingOf(needs: GitNeeds | undefined, metadata: ObjectMeta, { isPrivileged }: GitSettings): GitNeeds {
  const { ports = [], networks = [] } = needs ?? {};
  const allowed = machineAccessOf(metadata).ports;
  return {
    ports: isPrivileged ? [] : ports.filter((port) => !allowed.has(port)),
    networks: networks.filter(({ name }) => metadata.labels?.[networkLabel(name)] === undefined),
  };
}

const portsWith = (ports: readonly number[], metadata: ObjectMeta | undefined) =>
  [...new Set([...machineAccessOf(metadata).ports, ...ports])].join();

export interface Wish {
  readonly namespace: string;
  readonly needs: GitNeeds | undefined;
  /** The user admits it now, and so accepts its files as a user of `up` does. Later, a push may have asked for more. */
  readonly isNew: boolean;
}

/** Resolves with whether the namespace got anything. */
export async function allowNeeds(
  source: GitSource,
  settings: GitSettings,
  { namespace, needs, isNew }: Wish,
  flags: AddFlags,
  context: CliContext,
): Promise<boolean> {
  const { metadata } = await source.client.get(NAMESPACES, '', namespace);
  const { ports, networks } = missingOf(needs, metadata, settings);
  const what = [
    ...networks.map(({ name }) => `the network ${printable(name)}`),
    ...(ports.length > 0 ? [`port ${ports.join(', ')} at localhost`] : []),
  ].join(' and ');
  if (what === '') return false;
  const labels = networks.map(({ name, isInternal }) => [
    networkLabel(name),
    NETWORK_KINDS[isInternal ? 'internal' : 'other'],
  ]);
  const annotations = ports.length > 0 ? { [ALLOWED_PORTS]: portsWith(ports, metadata) } : {};
  try {
    if (!isNew) await confirm(`The project ${namespace} asks for ${what}.`, flags, context);
    const patch = { metadata: { labels: Object.fromEntries(labels) as object, annotations } };
    await source.client.patch(NAMESPACES, '', namespace, 'merge', patch);
  } catch (error) {
    // The other settings apply without it.
    if (!(error instanceof CliError) && !isForbidden(error)) throw error;
    const why = error instanceof CliError ? '--yes allows that' : 'you may not allow that';
    context.stderr.write(`Warning: ${namespace} does not get ${what}; ${why}\n`);
    return false;
  }
  context.stdout.write(`${namespace} may use ${what}.\n`);
  return true;
}

/** Pods that violate the new level would keep running, but nothing could replace them at a failover. */
export async function checkAdoption(
  source: GitSource,
  settings: GitSettings,
  { namespace, needs }: Omit<Wish, 'isNew'>,
  flags: AddFlags,
  context: CliContext,
): Promise<void> {
  const found = await source.find(NAMESPACES, '', namespace);
  const allowed = pathsOf(settings);
  // The first deployment replaces a pod that mounts something inside an allowed path.
  const inside = (await source.client.list(PODS, { namespace })).items
    .flatMap(({ spec }) => spec?.volumes ?? [])
    .flatMap(({ hostPath }) => hostPath?.path ?? [])
    .flatMap((path) =>
      allowed.filter((one) => isWithin(posix.resolve(path), one.path)).map((one) => ({ ...one, path })),
    );
  const annotations = {
    [ALLOWED_PATHS]: [...allowed, ...inside].map(allowedPathText).join(),
    [ALLOWED_PORTS]: portsWith(needs?.ports ?? [], found?.metadata) || null,
  };
  const warnings: string[] = [];
  const { client } = await connect(flags, context, { onWarning: (text) => warnings.push(printable(text)) });
  const labels = { [POD_SECURITY]: 'baseline' };
  const attempt = (metadata: object) =>
    client.patch(NAMESPACES, '', namespace, 'merge', { metadata }, { dryRun: true });
  await attempt({ labels, annotations })
    .catch((error: unknown) => (isForbidden(error) ? attempt({ labels }) : Promise.reject(error as Error)))
    .catch(unlessMissing);
  if (warnings.some((text) => text.startsWith('existing pods')))
    throw new CliError(
      `${warnings.join('\n')}\nName their host paths with --allow-path, change these services with skein up first, or add --privileged.`,
    );
}
