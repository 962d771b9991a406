/** How pod traffic travels between each pair of nodes. */
import type { JSX } from 'preact';
import {
  NETWORK_PATH,
  pairsOf,
  pathText,
  roundTripText,
  stateText,
  type NetworkReport,
  type NodePair,
} from '../../api/skein/network-report.js';
import { Dim, State } from './small.js';
import { Table, type Column } from './table.js';
import { usePolled } from './use-polled.js';

const namesOf = ({ nodes }: NodePair) => nodes.join(' – ');
const toneOf = ({ reachable }: NodePair) => (reachable === undefined ? 'busy' : reachable ? 'good' : 'bad');

const COLUMNS: readonly Column<NodePair>[] = [
  { title: 'Nodes', width: 'minmax(8rem, 1fr)', cell: namesOf, by: namesOf },
  {
    title: 'State',
    width: 'minmax(7rem, 0.7fr)',
    small: 'side',
    cell: (pair) => <State tone={toneOf(pair)}>{stateText(pair)}</State>,
    by: stateText,
  },
  { title: 'Path', width: 'minmax(8rem, 1fr)', cell: pathText, by: pathText },
  {
    title: 'Encryption',
    width: 'minmax(6rem, 0.7fr)',
    cell: ({ encrypted }) => (encrypted ? 'encrypted' : <Dim>none</Dim>),
  },
  { title: 'Round trip', width: '7rem', end: true, cell: roundTripText, by: ({ roundTripMs }) => roundTripMs ?? 0 },
  { title: 'MTU', width: '4.5rem', end: true, small: 'hide', cell: ({ mtu }) => mtu },
  {
    title: 'Note',
    width: 'minmax(8rem, 2fr)',
    small: 'hide',
    cell: ({ reason }) => <span title={reason}>{reason}</span>,
  },
];

export function Paths(): JSX.Element | null {
  const report = usePolled<NetworkReport>(NETWORK_PATH).value;
  const pairs = report ? pairsOf(report) : [];
  if (pairs.length === 0) return null;
  return (
    <>
      <h2 class="section">Pod network</h2>
      <Table label="Paths between nodes" items={pairs} columns={COLUMNS} keyOf={namesOf} empty="" />
    </>
  );
}
