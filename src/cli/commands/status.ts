/** `skein status`: the cluster's state as the queried peer sees it. */
import { Option, type Command } from 'commander';
import type { Stored } from '../../api/object.js';
import { releaseOf } from '../../api/features/version.js';
import type { ProblemList } from '../../api/problems/problem.js';
import { addConnectionOptions, connect, type ConnectionFlags } from '../connection.js';
import type { CliContext } from '../context.js';
import { shortDuration } from '../duration.js';
import { rangeText, type VersionRange } from '../../base/version-range.js';
import type { BackupHealth } from '../../api/backups/summary.js';
import { ApiError, isForbidden } from '../../api/errors.js';
import { PROTECTIONS, type Protection } from '../../api/federation/protection.js';
import { ROLLBACK_DAYS, type UpgradeProgress } from '../../api/skein/cluster-level.js';
import { printable } from '../../base/printable.js';
import { NETWORK_PATH, type NetworkReport } from '../../api/skein/network-report.js';
import { scheduleTable } from '../printers/backups.js';
import { columns } from '../printers/columns.js';
import { jsonText } from '../printers/documents.js';
import { networkTable } from '../printers/network.js';
import { problemsText, readProblems } from '../problems.js';
import { protectionTable } from '../protections.js';
import { uncopiedTable, uncopiedVolumes, type UncopiedVolume } from '../volume-copies.js';

/** What `GET /skein/v1/status` answers. */
export interface ClusterStatus {
  readonly cluster: { readonly id: string };
  readonly self: { readonly id: string; readonly name: string };
  readonly mode?: string;
  readonly leader?: string | null;
  readonly view: ClusterView | null;
  readonly revision: string | number;
  readonly head?: string | number;
  readonly peers: readonly PeerStatus[];
  readonly warnings: readonly string[];
  /** Added here from `GET /skein/v1/problems`. It covers the warnings. */
  readonly problems?: ProblemList | undefined;
  /** Peers of which a majority is needed to change what must never exist twice. */
  readonly registered?: readonly {
    readonly id: string;
    readonly name: string;
    readonly newest?: number;
    readonly witness?: boolean;
  }[];
  readonly majority?: { readonly held: boolean };
  readonly workers?: readonly WorkerStatus[];
  /** Added here from `GET /skein/v1/network`. */
  readonly network?: NetworkReport;
  /** Added here from the Protection objects. */
  readonly protections?: readonly Stored<Protection>[];
  /** Added here: replicated volumes without a current copy. */
  readonly uncopiedVolumes?: readonly UncopiedVolume[];
  readonly backups?: readonly BackupHealth[];
  /** The format in which the cluster writes. */
  readonly level?: number;
  /** Absent when no upgrade is under way. */
  readonly upgrade?: UpgradeProgress;
}

interface ClusterView {
  readonly epoch: { readonly n: number; readonly leader: string };
  readonly version: number;
  readonly members: readonly string[];
  readonly voters: readonly string[];
  readonly roles: Readonly<Record<string, { readonly holder: string | null; readonly epoch: number }>>;
}

interface WorkerStatus {
  readonly name: string;
  readonly ready: boolean;
  readonly address?: string;
  readonly version?: string;
}

interface PeerStatus {
  readonly id: string;
  readonly name: string;
  readonly address?: string;
  readonly apiPort?: number;
  readonly liveness: string;
  /** Whether the peer only votes. */
  readonly witness?: boolean;
  /** How long it has been so. */
  readonly sinceMs?: number;
  readonly version?: string;
  /** Which its build knows. */
  readonly formats?: VersionRange;
}

type Flags = ConnectionFlags & { readonly output?: 'json' };

export function configure(command: Command, context: CliContext): void {
  addConnectionOptions(command)
    .description(
      'Show peers, workers, role holders, the paths between nodes, the revision and all problems, as one peer sees them.',
    )
    .addOption(new Option('-o, --output <format>', 'Output format').choices(['json']))
    .action(async (flags: Flags) => {
      const { client, namespace } = await connect(flags, context);
      const own = await client.connection
        .json<ClusterStatus>({ path: '/skein/v1/status' })
        .catch(async (error: unknown) => {
          const problems = isForbidden(error) && flags.output !== 'json' && (await readProblems(client, namespace));
          if (!problems) throw error;
          context.stderr.write('You may not see the machines of this cluster.\n');
          context.stdout.write(problemsText(problems) || `The namespace ${namespace} has no problems.\n`);
        });
      if (!own) return;
      // A user may be allowed the status alone.
      const optional = (error: unknown): undefined => {
        if (!(error instanceof ApiError)) throw error;
      };
      const [network, { items: protections } = {}, uncopied, problems] = await Promise.all([
        client.connection.json<NetworkReport>({ path: NETWORK_PATH }).catch(optional),
        client.list(PROTECTIONS, { resourceVersion: '0' }).catch(optional),
        uncopiedVolumes(client).catch(optional),
        readProblems(client),
      ]);
      const status = {
        ...own,
        problems,
        ...(network ? { network } : {}),
        ...(protections?.length ? { protections } : {}),
        ...(uncopied?.length ? { uncopiedVolumes: uncopied } : {}),
      };
      context.stdout.write(flags.output === 'json' ? jsonText(status) : statusText(status, context.clock.nowMs()));
    });
}

/** The cluster, its peers, its roles and its paths; then what to worry about. */
export function statusText(status: ClusterStatus, nowMs = 0): string {
  const names = new Map(status.peers.map(({ id, name }) => [id, name]));
  const nameOf = (id: string | null | undefined) => (id ? (names.get(id) ?? id) : '<none>');
  const blocks = [columns(summaryRows(status, nameOf)), columns(peerRows(status, nameOf))];
  if (status.workers?.length) blocks.push(workersText(status.workers));
  if (status.view) blocks.push(columns(roleRows(status.view, nameOf)));
  const paths = status.network && networkTable(status.network, status.self.name);
  if (paths) blocks.push(paths);
  if (status.protections) blocks.push(protectionTable(status.protections));
  if (status.uncopiedVolumes) blocks.push(uncopiedTable(status.uncopiedVolumes));
  if (status.backups?.length) blocks.push(scheduleTable(status.backups, nowMs));
  if (status.problems) blocks.push(problemsText(status.problems) || 'No problems found.\n');
  else if (status.warnings.length > 0) blocks.push(status.warnings.map((text) => `Warning: ${text}\n`).join(''));
  return blocks.join('\n');
}

type NameOf = (id: string | null | undefined) => string;

function upgradeText({ target, waitingFor, canGoBack, rollbackUntil, failure }: UpgradeProgress): string {
  if (failure !== undefined) return `cannot finish ${failure}`;
  if (!canGoBack) return `migrating to level ${target}`;
  if (waitingFor.length > 0) return `waiting for ${waitingFor.join(', ')}`;
  const until = rollbackUntil === undefined ? `for ${ROLLBACK_DAYS} days` : `until ${rollbackUntil}`;
  return `you can go back ${until}; then the level rises to ${target}`;
}

function summaryRows(
  { cluster, self, view, mode, leader, revision, head, peers, level, upgrade }: ClusterStatus,
  nameOf: NameOf,
) {
  const rows = [
    ['Cluster:', cluster.id],
    ['Asked peer:', mode ? `${self.name} (${mode})` : self.name],
    ['Sequencer:', nameOf(leader ?? view?.epoch.leader)],
    ...(level === undefined ? [] : [['Level:', `${level}`]]),
    ...(upgrade ? [['Upgrade:', printable(upgradeText(upgrade))]] : []),
    [
      'Revision:',
      head === undefined || String(head) === String(revision) ? `${revision}` : `${revision} (newest known: ${head})`,
    ],
  ];
  if (!view) return [...rows, ['Component:', 'none: this peer has no sequencer yet']];
  // The view may hold peers that this one has not met yet.
  const known = new Set([...peers.map(({ id }) => id), ...view.members]);
  const members = view.members.map(nameOf).toSorted().join(', ');
  return [
    ...rows,
    ['Component:', `${view.members.length} of ${known.size} peers: ${members}`],
    ['Epoch:', `${view.epoch.n}`],
  ];
}

function peerRows({ self, peers, view }: ClusterStatus, nameOf: NameOf): string[][] {
  const rows = peers
    .toSorted((a, b) => (a.name < b.name ? -1 : a.name > b.name ? 1 : 0))
    .map(({ id, address, apiPort, liveness, sinceMs, version, formats, witness }) => [
      id === self.id ? `${nameOf(id)}*` : nameOf(id),
      liveness,
      sinceMs === undefined ? '<unknown>' : shortDuration(sinceMs),
      witness
        ? '<witness>'
        : address === undefined
          ? '<unknown>'
          : apiPort === undefined
            ? address
            : `${address}:${apiPort}`,
      view?.members.includes(id) ? 'yes' : 'no',
      releaseOf(version) ?? version ?? '<unknown>',
      formats ? rangeText(formats) : '<unknown>',
      id,
    ]);
  return [['PEER', 'LIVENESS', 'SINCE', 'API', 'IN COMPONENT', 'VERSION', 'FORMATS', 'ID'], ...rows];
}

/** With more workers than this, only those that are not ready are listed. */
const MAX_WORKER_ROWS = 20;

function workersText(workers: readonly WorkerStatus[]): string {
  const shown = workers.filter(({ ready }) => workers.length <= MAX_WORKER_ROWS || !ready);
  const rows = shown
    .toSorted((a, b) => (a.name < b.name ? -1 : 1))
    .map(({ name, ready, address, version }) => [
      name,
      ready ? 'yes' : 'no',
      address ?? '<unknown>',
      releaseOf(version) ?? (version || '<unknown>'),
    ]);
  const hidden = workers.length - shown.length;
  const table = rows.length > 0 ? columns([['WORKER', 'READY', 'ADDRESS', 'VERSION'], ...rows]) : '';
  return (
    table + (hidden > 0 ? `${hidden} of ${workers.length} workers are ready: \`skein get nodes\` lists all\n` : '')
  );
}

function roleRows(view: ClusterView, nameOf: NameOf): string[][] {
  const rows = Object.entries(view.roles)
    .toSorted(([a], [b]) => (a < b ? -1 : 1))
    .map(([role, { holder, epoch }]) => [role, nameOf(holder), `${epoch}`]);
  return [['ROLE', 'HOLDER', 'EPOCH'], ...rows];
}
