/** How pod traffic travels between each pair of nodes. */
import type { JSX } from 'preact';
import { useEffect, useState } from 'preact/hooks';
import {
  NETWORK_PATH,
  pairsOf,
  pathText,
  roundTripText,
  stateText,
  type NetworkReport,
  type NodePair,
} from '../../api/network-report.js';
import { useApp } from '../app.js';
import { Dim, State } from './small.js';
import { Table, type Column } from './table.js';

const EVERY_MS = 5_000;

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
  const { api, clock } = useApp();
  const [pairs, setPairs] = useState<readonly NodePair[]>([]);
  useEffect(() => {
    const abort = new AbortController();
    const follow = async () => {
      while (!abort.signal.aborted) {
        if (document.visibilityState === 'visible') {
          const { url } = api.link.current.value;
          // A peer of an older release has no such report, and one that is down is replaced by the next.
          const report = await api.jsonAt<NetworkReport>(url, NETWORK_PATH, abort.signal).catch(() => undefined);
          if (!abort.signal.aborted) setPairs(report ? pairsOf(report) : []);
        }
        await clock.sleep(EVERY_MS);
      }
    };
    void follow();
    return () => abort.abort();
  }, [api, clock]);
  if (pairs.length === 0) return null;
  return (
    <>
      <h2 class="section">Pod network</h2>
      <Table label="Paths between nodes" items={pairs} columns={COLUMNS} keyOf={namesOf} empty="" />
    </>
  );
}
