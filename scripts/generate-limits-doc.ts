/**
 * Writes the figures in docs/reference/limits from the constants: `npx tsx scripts/generate-limits-doc.ts`. The words
 * and units are the pages' own. The constants are read as text, so their modules need not export them.
 */
import { readFileSync, writeFileSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import { runInNewContext } from 'node:vm';

/** By page and by the beginning of a row: a file in src, and the constants for the first numbers of the row's value. */
const ROWS: Record<string, Record<string, string>> = {
  api: {
    'Operations in a JSON patch': 'api/patch/json MAX_JSON_PATCH_OPERATIONS',
    'Annotations of an object': 'api/validation/metadata MAX_ANNOTATIONS_BYTES',
    'Data of a ConfigMap': 'api/validation/cluster MAX_DATA_BYTES',
    'Keys that verify': 'security/serviceaccounts/signing-keys MAX_KEYS',
    Issuers: 'api/authentication/configuration-shape MAX_AUTHENTICATORS',
    'Size of `config.yaml`': 'api/authentication/configuration LIMITS.maxBytes',
    'Cost of all expressions': 'security/authn/oidc/claims TOKEN_COST_BUDGET',
  },
  'control-plane': {
    'Events of one object': 'client/event-recorder SPAM_BURST SPAM_REFILL_MS',
    'Ready pods of a Service': 'control/controllers/endpoints/wake FEW_PODS',
    'Time for a new pod': 'features/rebalancing/progress START_MS',
    'Rest of a Deployment': 'features/rebalancing/workloads REST_MS',
    '`minReadySeconds`': 'features/rebalancing/workloads MAX_MIN_READY_SECONDS',
  },
  extensions: {
    'Cost of one CEL': 'api/cel/evaluation PER_CALL_COST_LIMIT',
    'Cost of all CEL': 'api/cel/evaluation REQUEST_COST_BUDGET',
    'Estimated cost of one': 'api/customresources/expression-costs EXPRESSION_LIMIT',
    'Estimated cost of all': 'api/customresources/expression-costs SCHEMA_LIMIT',
    'Length of a CEL': 'api/cel/syntax MAX_EXPRESSION_LENGTH',
    'Elements of a list': 'api/cel/syntax LIMITS.elements',
  },
  links: {
    'Links of a cluster': 'features/federation/links/description MAX_LINKS',
    'Namespaces offered': 'features/federation/links/description MAX_NAMESPACES',
    'Unused link tokens': 'features/federation/links/tokens MAX_TOKENS',
    'Streams on one': 'features/federation/links/multiplexer MAX_STREAMS',
    'Exports of one': 'features/federation/services/exports MAX_EXPORTS',
    'Ports of an export': 'features/federation/services/exports MAX_PORTS',
    'Exported labels': 'features/federation/services/exports MAX_METADATA_LENGTH',
    'Connections to imported': 'features/federation/services/import-proxy MAX_CONNECTIONS',
    'Connections from one': 'features/federation/services/exporter MAX_CONNECTIONS',
  },
  namespaces: {
    'Scheduled commands that run': 'features/jobs/runner MAX_COMMANDS_PER_NAMESPACE',
    'Services whose tags': 'features/images/tags MAX_TAGS_PER_NAMESPACE',
    'Problems about moved tags': 'features/images/watcher MAX_NEWS_PER_NAMESPACE',
    'Usage series of one namespace': 'features/usage/history MAX_SERIES_PER_NAMESPACE',
    'Usage series of all namespaces': 'features/usage/history MAX_SERIES',
    'Service rules': 'node/proxy/cost PROXY_BUDGET.limit',
    'NetworkPolicy rules': 'node/policy/cost POLICY_BUDGET.limit',
    'NetworkPolicy selectors': 'node/policy/cost SELECTOR_BUDGET.limit',
    'Ingresses, Gateways': 'api/gateway/cost ROUTING_BUDGET.limit',
    'Distinct inter-pod': 'api/placement/rules-size AFFINITY_BUDGET.limit',
    'Affinity terms': 'api/placement/rules-size MAX_RULES_SIZE',
    'Exec, attach': 'node/kubelet/server/kubelet-server STREAM_BUDGET.limit',
    'Operations on Compose': 'features/compose/projects/operation-calls MAX_OPERATIONS_PER_NAMESPACE',
    'Plan of one operation': 'api/skein/projects MAX_OPERATION_BYTES',
  },
  network: {
    'Round trip of a path': 'node/network/paths/prober MAX_ANSWER_AGE_MS',
    "A Service's ports": 'node/proxy/model MAX_SERVICE_SIZE',
    'Rules of a NetworkPolicy': 'api/skein/network-policy-limits MAX_RULES',
    'Named egress ports': 'api/skein/network-policy-limits MAX_NAMED_EGRESS_PORTS',
    'Published ports': 'node/proxy/localhost-ports MAX_LOCALHOST_PORTS MAX_CONNECTIONS',
    'Hosts of a protected': 'features/federation/records/controller MAX_HOSTS',
    'Addresses of one host': 'features/federation/records/point-host MAX_ADDRESSES',
  },
  nodes: {
    "A container's environment": 'node/kubelet/environment MAX_CHARACTERS',
    'An env file': 'node/kubelet/env-files MAX_FILE_BYTES',
    '`tailLines`': 'node/logs/logs-server MAX_TAIL',
    'Streams of a SPDY': 'node/kubelet/streaming/spdy/session MAX_STREAMS',
    'Held packets': 'api/skein/sleep MAX_HELD_PACKETS',
    'Time for a wake': 'api/skein/sleep WAKE_TIMEOUT_MS.least WAKE_TIMEOUT_MS.most',
    'Forwarded connections': 'node/runtime/port-forward MAX_RELAYS.ofPod MAX_RELAYS.ofNode',
    'Wait until a machine': 'features/reboots/round LIMITS_MS.waiting',
    'A drain': 'features/reboots/round LIMITS_MS.draining',
    'From the end of the drain': 'features/reboots/round LIMITS_MS.rebooting',
    'From then until': 'features/reboots/round LIMITS_MS.settling',
  },
  peers: {
    'Grace period': 'api/skein/key-rotation MAX_GRACE_SECONDS*1000',
    'Earlier CAs': 'security/identity/peer-keys MAX_CHAIN',
  },
  store: {
    'Terms in a version vector': 'store/seen-writes MAX_SEEN_TERMS',
    'Damaged stores': 'store/level-disk MAX_SET_ASIDE',
    'One object with': 'store/backup/backup-file MAX_SECTION_BYTES',
  },
  volumes: {
    'Copies of a replicated': 'volumes/local/provisioner MAX_COPIES',
    'Labels of a claim': 'api/storage/trash MAX_LABELS_LENGTH',
    'Deleted volumes': 'volumes/trash/purge-plan MAX_DELETED_ENTRIES',
    'Points on a node': 'volumes/points/retention MAX_POINTS_OF_NODE',
    'Volumes in a group': 'api/storage/lease-notes MAX_GROUP',
    'Connections to one': 'volumes/nfs/connections MAX_CONNECTIONS',
    'Saving the volumes': 'features/backups/controllers/backup-run NAMESPACE_VOLUME_HOURS*3600000',
    'Commands in the pods': 'features/backups/controllers/hooks NAMESPACE_HOOK_SECONDS*1000 MAX_COMMAND_LENGTH',
    'Attributes of one file': 'volumes/archives/tar-reader MAX_RECORDS MAX_HEADER_BYTES',
    'Files in a plain directory': 'volumes/archives/directory-saver MAX_BUSY_ENTRIES',
    'Freeze of a plain': 'volumes/archives/directory-saver FREEZE_MS',
    'Items of unsaved': 'features/backups/controllers/schedule-controller MAX_UNSAVED',
    'Backups in a schedule': 'features/backups/controllers/clean-up MAX_LISTED',
    'Backups searched': 'features/backups/controllers/backup-choice MAX_MANIFESTS_READ',
  },
  workers: {
    'Connections through': 'features/workers/machine/pass-through MAX_CONNECTIONS',
    'Workers whose address': 'features/workers/peer/upkeep MAX_CERTIFIED_WORKERS',
    'Image tags': 'features/workers/machine/images MAX_REMEMBERED',
    'Missing Secrets': 'features/workers/access/scope MAX_ABSENT_REFERENCES',
  },
};

const UNITS: Record<string, number> = {
  KiB: 2 ** 10,
  MiB: 2 ** 20,
  s: 1_000,
  min: 60_000,
  h: 3_600_000,
  days: 86_400_000,
};

const pathOf = (path: string) => fileURLToPath(new URL(`../${path}`, import.meta.url));

/** Replaces the names of the file's constants by their definitions. */
function expanded(file: string, expression: string): string {
  const source = readFileSync(pathOf(`src/${file}.ts`), 'utf8');
  return expression.replaceAll(/\b[A-Z][A-Z_]+\b/g, (name) => {
    const [, definition] = new RegExp(`^(?:export )?const ${name}(?:: \\w+)? = ([^;]+);`, 'm').exec(source) ?? [];
    if (definition === undefined) throw new Error(`src/${file}.ts has no constant ${name}`);
    return `(${expanded(file, definition)})`;
  });
}

function withFigures(line: string, constants: string): string {
  const [file = '', ...expressions] = constants.split(' ');
  const cells = line.split(' | ');
  cells[1] = (cells[1] ?? '').replaceAll(/\d+(?:[,.]\d+)*(?= (\w+)|)/g, (figure, unit: string | undefined) => {
    const expression = expressions.shift();
    if (expression === undefined) return figure;
    return (Number(runInNewContext(expanded(file, expression))) / (UNITS[unit ?? ''] ?? 1)).toLocaleString('en-US');
  });
  if (expressions.length > 0) throw new Error(`this row lacks a number: ${line}`);
  return cells.join(' | ');
}

export function limitPages(): { readonly path: string; readonly text: string }[] {
  return Object.entries(ROWS).map(([page, rows]) => {
    const path = pathOf(`docs/reference/limits/${page}.md`);
    const lines = readFileSync(path, 'utf8').split('\n');
    for (const [row, constants] of Object.entries(rows)) {
      const at = lines.findIndex((line) => line.startsWith(`| ${row}`));
      if (at < 0) throw new Error(`${page}.md has no row "${row}"`);
      lines[at] = withFigures(lines[at] ?? '', constants);
    }
    return { path, text: lines.join('\n') };
  });
}

if (process.argv[1] === fileURLToPath(import.meta.url))
  for (const { path, text } of limitPages()) writeFileSync(path, text);
