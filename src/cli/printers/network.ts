/** The paths between nodes: as the table of `skein status`, and as the findings of `skein check --network`. Pure. */
import {
  pairsOf,
  pathText,
  roundTripText,
  stateText,
  type NetworkReport,
  type NodePair,
} from '../../api/skein/network-report.js';
import type { Finding } from '../../installation/checks.js';
import { columns } from './columns.js';

/** With more pairs than this (ten nodes), the table shows only the queried peer's pairs and the unhealthy ones. */
const MAX_PAIRS = 45;

const namesOf = ({ nodes }: NodePair) => nodes.join(' - ');

/** Empty for a cluster without pairs. */
export function networkTable(report: NetworkReport, self: string): string {
  const pairs = pairsOf(report);
  if (pairs.length === 0) return '';
  const shown = pairs.filter(({ nodes, reachable }) => pairs.length <= MAX_PAIRS || nodes.includes(self) || !reachable);
  const rows = shown.map((pair) => [
    namesOf(pair),
    pathText(pair),
    pair.encrypted ? 'yes' : 'no',
    roundTripText(pair) ?? '<unknown>',
    String(pair.mtu ?? '<unknown>'),
    stateText(pair),
  ]);
  const hidden = pairs.length - shown.length;
  const rest = hidden > 0 ? `${hidden} more pairs are ok: \`skein check --network\` lists all\n` : '';
  return columns([['NODES', 'PATH', 'ENCRYPTED', 'ROUND TRIP', 'MTU', 'STATE'], ...rows]) + rest;
}

function findingsOf(pair: NodePair): Finding[] {
  const { reachable, reason, failures = [] } = pair;
  const names = namesOf(pair);
  const remedy = reason === undefined ? {} : { remedy: reason };
  if (reachable === false) return [{ level: 'error', text: `${names}: no pod traffic passes`, ...remedy }];
  if (failures.length > 0) return failures.map((text) => ({ level: 'error', text }));
  const facts = [
    pathText(pair),
    pair.encrypted ? 'encrypted' : 'not encrypted',
    roundTripText(pair),
    pair.mtu && `MTU ${pair.mtu}`,
  ];
  const text = `${names}: ${facts.filter(Boolean).join(', ')}${reachable ? '' : '; not probed'}`;
  const isSlow = pair.path === 'relay' || pair.path === 'stream';
  // A direct route on a private link has no reason.
  const isExposed = !pair.encrypted && reason !== undefined;
  return [{ level: reachable && !isSlow && !isExposed ? 'ok' : 'warning', text, ...remedy }];
}

export function networkFindings(report: NetworkReport): Finding[] {
  const silent = report.nodes.flatMap(({ node, problem }): Finding[] =>
    problem === undefined ? [] : [{ level: 'error', text: `${node} was not tested: ${problem}` }],
  );
  const findings = [...pairsOf(report).flatMap(findingsOf), ...silent];
  return findings.length > 0 ? findings : [{ level: 'ok', text: 'the cluster has no second node to test with' }];
}
