/**
 * Writes docs/reference/api-reference.md from the kind registry and the route table. A test compares the file with what this produces.
 *
 *   npx tsx scripts/generate-api-doc.ts
 */
import { writeFileSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import { createAdminApi } from '../src/admin/routes.js';
import { alertRoutes } from '../src/features/alerts/feature.js';
import { projectRoutes } from '../src/features/compose/projects/feature.js';
import { BACKUP_DEFINITIONS } from '../src/api/backups/definitions.js';
import { apiVersionOf } from '../src/api/resource.js';
import { KindRegistry } from '../src/api/schema/registry.js';
import type { CustomResourceDefinition } from '../src/api/types/apiextensions-v1.js';
import { backupRoutes } from '../src/features/backups/peer/store-backup.js';
import type { Route } from '../src/control/apiserver/http/routes.js';
import { gatewayDefinitions } from '../src/control/controllers/gateway/definitions/definitions.js';
import { SNAPSHOT_DEFINITIONS } from '../src/control/controllers/volumesnapshot/definitions.js';
import { manifestOf } from '../src/features/federation/definitions.js';
import { DEFINITIONS as INVENTORY_DEFINITIONS } from '../src/features/federation/links/inventory.js';
import { PROTECTION_DEFINITION } from '../src/features/federation/protection/definition.js';
import { linkRoutes } from '../src/features/federation/routes.js';
import { DEFINITIONS as SERVICE_DEFINITIONS } from '../src/features/federation/services/resources.js';
import { projectDataRoutes } from '../src/volumes/points/route/routes.js';
import { buildRoutes } from '../src/features/builds/feature.js';
import { registryRoutes } from '../src/features/registry/server/routes.js';
import { rebootRoutes } from '../src/features/reboots/feature.js';
import { rebalancingRoutes } from '../src/features/rebalancing/feature.js';
import { rotationRoutes } from '../src/features/rotation/feature.js';
import { workerRoutes } from '../src/features/workers/peer/routes.js';
import { PROJECT_DEFINITION } from '../src/api/skein/projects.js';
import { imageRoutes } from '../src/features/images/feature.js';
import { usageRoutes } from '../src/features/usage/feature.js';

export const API_DOC_PATH = fileURLToPath(new URL('../docs/reference/api-reference.md', import.meta.url));

const ROOT = '/skein/v1/';

/** What each route does, and its authorization where the table has a function for that. Paths are relative to {@link ROOT}. */
const ROUTE_TEXTS: Readonly<Record<string, readonly [does: string, authorization?: string]>> = {
  'POST join': ['admits a peer', 'join token in the body'],
  'POST witness': ['admits a witness', 'join token in the body'],
  'GET login': ['the [OIDC](../security/oidc.md) settings for `skein login` and the dashboard'],
  'POST login/token': ["exchanges a code or refresh token at the identity provider, for the dashboard's sign-in"],
  'GET ca': ['the CA certificate'],
  'GET /ui': ['redirects to the dashboard'],
  'GET /ui/*': ["the [dashboard](../operate/dashboard.md), and at `/ui/peers` the peers' addresses"],
  'GET deleted-namespaces/*': ['the names of the objects that were deleted with a namespace'],
  'GET history/*': [
    "an object's last changes, as far as that peer remembers; `?at=` its state at a revision or time; `?from=&to=` a diff",
    '`get` on the object',
  ],
  'GET conflicts': ['values that merges overrode in all objects, **Secrets included**; `?namespace=`'],
  'GET conflicts/*': ['the same for one object or resource; `?since=`', '`get` or `list` on those'],
  'GET logs': [
    'merged logs of many pods; `?namespace=`, `labelSelector=`, `follow=`',
    '`get` on `pods/log` in that namespace',
  ],
  'POST sessions': ['a 12-hour token for the user of the client certificate', 'any user with a certificate'],
  'GET problems': [
    'what is wrong, with cause and remedy, and whether this peer lacks a majority; `?namespace=` leaves out the other namespaces',
    'any user, for the objects that they may list',
  ],
  'GET status': ['peers, roles and warnings'],
  'GET network': ["each node's paths to the others; `?test=true` also tries their kubelets and pods"],
  'GET via/*': [
    '`via/NAME/skein/v1/…` passes `status`, `upgrade`, `chaos` or `role` on to that machine, **as a cluster administrator** (`system:skein:forwarder`)',
  ],
  'POST via/*': ['the same as `GET via/*`, with a body'],
  'GET tokens': ['lists join tokens'],
  'POST tokens': ['creates a join token'],
  'DELETE tokens/*': ['revokes a join token'],
  'DELETE peers/*': ['removes a peer; `?force=true`'],
  'POST role': ['prepares that peer to come back as a worker'],
  'GET upgrade': ["that peer's build, and the state of its upgrade"],
  'GET release/*': ['an archive of the program that the named full peer runs, for `skein install --ssh`'],
  'POST upgrade': ['upgrades that peer'],
  'GET reboots': ['the state of [reboots](../operate/maintenance.md)'],
  'POST reboots': ['starts a round of reboots'],
  'DELETE reboots': ['cancels the round, and dismisses failed reboots'],
  'GET rebalancing': [
    'whether [rebalancing](../operate/maintenance.md) is on, and the Deployments that are spread unevenly',
  ],
  'GET rotation': ['the state of a [key rotation](../security/rotate-keys.md)'],
  'POST rotation': ['starts or directs a key rotation'],
  'GET alerts': ['the receivers of [alerts](../operate/alerts.md), without their URLs, and the alerts that are firing'],
  'POST alerts/test': ['sends a test message to all receivers, or to the one that `receiver` names'],
  'POST projects/*': [
    '`projects/NAMESPACE/PROJECT/CALL`. Clients read the `state` or the `history` of a [project](../apps/compose-operations.md), and `submit`, `follow` or `cancel` an operation. For the [dashboard](../operate/dashboard.md#operate-a-compose-project) a peer plans `restart`, `stop`, `start`, `rollback`, `rollbackData`, `update` or `rewind` (`?to=`, `?dryRun=true`, `?after=`), and answers in JSON lines',
    "`patch` on the namespace's `deployments`, or `list` on its `secrets` for `versions`. Each request of an operation is authorized as its user's",
  ],
  'POST project-data/*': [
    "`project-data/NAMESPACE/ACTION` lists, takes, drops, copies, compares with or rewinds to [points](../storage/rewind.md), and lists or restores the namespace's entries of the trash",
    "on the namespace's `persistentvolumeclaims`: `list` for `points` and `trash`, `patch` for `take` and `changed`, and `delete` for `rewind`, `copy`, `drop` and `restore`",
  ],
  'GET project-facts': [
    "`?namespace=` and `?project=`. The certificates of a project's host names, and the copies and last backups of its volumes",
    '`list` on Projects in that namespace',
  ],
  'GET own-namespaces': ['the namespaces in which the caller may list Deployments', 'any user'],
  'GET outdated': [
    'asks the registries which [tags have moved](../apps/image-updates.md), for `namespace` or for all',
    "`list` on that namespace's `deployments`",
  ],
  'POST registry-logins': [
    'tries a [login](../apps/private-registries.md) at its registry, and stores nothing',
    '`create` on the `secrets` of `namespace`',
  ],
  'GET usage': [
    '[what services have used](../operate/last-night.md) since `sinceMs`, in at most `steps`, for `namespace` or for all',
    "`list` on that namespace's `pods`",
  ],
  'GET chaos': ['what `skein chaos` may do to that peer'],
  'POST chaos': ['kills, pauses or isolates that peer; 403 unless it runs with `--chaos`'],
  'GET links': ['lists [links](../clusters/links.md)'],
  'POST links': ['adds a link with a token of the other cluster'],
  'PATCH links/*': ['changes the namespaces that a link offers and accepts'],
  'DELETE links/*': ['removes a link'],
  'POST link-tokens': ['creates a link token'],
  'POST backup': ["streams the store at one revision, without the cluster's keys"],
  'POST backup/keys': ["the same with the cluster's keys"],
  'POST images': ['imports an image archive'],
  'GET /v2/*': ['pulls from the [registry](../apps/registry.md)', "`get` or `list` on the namespace's `images`"],
  'POST /v2/*': ['pushes to the registry', "`create` on the namespace's `images`"],
  'DELETE /v2/*': ['deletes a tag or an image', "`delete` on the namespace's `images`"],
  'GET builds/*': ['whether a node can build', '`create` on `nodes/build`'],
  'POST builds/*': [
    '[builds an image](../apps/builds.md) on a node, and with `?repository=` pushes it as the caller',
    "`create` on `nodes/build` and on the pod's `pods/exec`",
  ],
  'GET registry/*': ["lists a namespace's images", "`list` on the namespace's `images`"],
  'POST worker/join': ['admits a [worker](../install/workers.md)', 'join token in the body'],
  'POST worker/certificates': ["renews a worker's certificates", 'path, which workers have'],
  'POST worker/feed': ["a worker's [feed](../internals/workers.md#the-feed)", 'path, which workers have'],
};

/** The definitions that skein installs, by when it does. */
const DEFINITIONS: readonly (readonly [installed: string, definitions: readonly unknown[]])[] = [
  ['always', SNAPSHOT_DEFINITIONS],
  ['with the first Compose project', [PROJECT_DEFINITION]],
  ['unless you [install your own](../network/gateway-api.md#install-your-own-definitions)', gatewayDefinitions()],
  ['with the first [backup schedule](../storage/backup.md)', BACKUP_DEFINITIONS],
  [
    'with the first [link](../clusters/links.md)',
    [PROTECTION_DEFINITION, ...[...SERVICE_DEFINITIONS, ...INVENTORY_DEFINITIONS].map(manifestOf)],
  ],
];

const BYTES = { GiB: 2 ** 30, MiB: 2 ** 20, KiB: 2 ** 10 };
const MILLISECONDS = { h: 3_600_000, min: 60_000, s: 1_000 };

/** Uses the largest unit that gives a whole number. */
function amount(value: number, units: Readonly<Record<string, number>>): string {
  const [unit, size] = Object.entries(units).find(([, one]) => value % one === 0) ?? ['', 1];
  return `${value / size} ${unit}`.trim();
}

const table = (head: readonly string[], rows: readonly (readonly string[])[]): string =>
  [head, head.map(() => '---'), ...rows].map((cells) => `| ${cells.join(' | ')} |`).join('\n');

const shortPath = ({ path }: Route) => (path.startsWith(ROOT) ? path.slice(ROOT.length) : path);
const keyOf = (route: Route) => `${route.methods[0]} ${shortPath(route)}`;

function routeRow(route: Route): string[] {
  const { methods, access, body, deadlineMs } = route;
  const declared = typeof access === 'function' ? undefined : { anonymous: 'none', path: 'path' }[access];
  const [does, authorization = declared] = ROUTE_TEXTS[keyOf(route)] ?? [];
  if (!does || !authorization) throw new Error(`describe "${keyOf(route)}" in scripts/generate-api-doc.ts`);
  const limit = body === 'none' ? '' : body.maxBytes === Infinity ? 'any' : amount(body.maxBytes, BYTES);
  const deadline =
    deadlineMs === 'none' ? 'none' : amount(deadlineMs, MILLISECONDS) + (route.isTransfer ? ' below 100 kbit/s' : '');
  return [`\`${methods.join(', ')} ${shortPath(route)}\``, does, authorization, limit, deadline];
}

function routeTable(): string {
  // Only the handlers use the dependencies, and none is called.
  const unused = {} as never;
  const ofFeatures = [
    alertRoutes,
    backupRoutes,
    linkRoutes,
    projectRoutes,
    projectDataRoutes,
    rebootRoutes,
    rebalancingRoutes,
    registryRoutes,
    buildRoutes,
    rotationRoutes,
    workerRoutes,
    imageRoutes,
    usageRoutes,
  ].flatMap((routesOf) => routesOf(unused, unused));
  const { routes } = createAdminApi(unused, { routes: ofFeatures });
  const stale = Object.keys(ROUTE_TEXTS).filter((key) => !routes.some((route) => keyOf(route) === key));
  if (stale.length > 0) throw new Error(`scripts/generate-api-doc.ts describes missing routes: ${stale.join(', ')}`);
  const sorted = routes.toSorted((a, b) => Number(a.path > b.path) - Number(a.path < b.path));
  return table(['request', 'does', 'authorization', 'body', 'deadline'], sorted.map(routeRow));
}

function builtInTable(): string {
  const groups = new Map<string, string[]>();
  for (const info of KindRegistry.load().all()) {
    groups.set(apiVersionOf(info), [...(groups.get(apiVersionOf(info)) ?? []), info.kind]);
  }
  const rows = [...groups].map(([version, kinds]) => [`\`${version}\``, kinds.toSorted().join(', ')]);
  return table(['API version', 'kinds'], rows);
}

function definitionTable(): string {
  const rows = DEFINITIONS.flatMap(([installed, definitions]) => {
    const groups = new Map<string, string[]>();
    for (const { spec } of definitions as readonly CustomResourceDefinition[]) {
      const versions = spec.versions.filter(({ served }) => served).map(({ name }) => name);
      groups.set(spec.group, [...(groups.get(spec.group) ?? []), `${spec.names.kind} (${versions.join(', ')})`]);
    }
    return [...groups].map(([group, kinds]) => [`\`${group}\``, kinds.join(', '), installed]);
  });
  return table(['group', 'kinds', 'installed'], rows);
}

export const apiDocument = (): string => `# Kinds and routes

<!-- Generated by scripts/generate-api-doc.ts from the kind registry and the route table: change them there. -->

[Kubernetes API support](api.md) says how the kinds behave, and what is not supported.

## Built-in kinds

${builtInTable()}

## Kinds whose definitions skein installs

${definitionTable()}

## skein's own paths

These are on the API port, below \`${ROOT}\` unless they begin with a slash. *Path* means the HTTP method as a verb on that
\`nonResourceURL\`, which by default only cluster administrators have. Past its deadline a request gets 504, or is cut off.

${routeTable()}

After \`history/\` and \`conflicts/\` comes an API path: \`${ROOT}history/apis/apps/v1/namespaces/default/deployments/web\`.
A linked cluster upgrades a request for \`${ROOT}link\` to [its own protocol](../internals/federation.md#a-link), which authenticates both ends.
`;

if (process.argv[1] === fileURLToPath(import.meta.url)) writeFileSync(API_DOC_PATH, apiDocument());
