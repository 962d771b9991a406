import assert from 'node:assert/strict';
import type { NetworkReport, ReportedPath } from '../../../../src/api/skein/network-report.js';
import { networkFindings, networkTable } from '../../../../src/cli/printers/network.js';
import { ANSWER_MS, PathReports } from '../../../../src/cluster/network/path-reports.js';
import type { Member } from '../../../../src/p2p/membership-view.js';
import type { PeerId } from '../../../../src/p2p/transport.js';
import { ManualClock } from '../../../simulator/manual-clock.js';

const path = (node: string, more: Partial<ReportedPath> = {}): ReportedPath => ({
  node,
  path: 'wireguard',
  encrypted: true,
  reachable: true,
  roundTripMs: 21.4,
  mtu: 1420,
  ...more,
});

describe('the report of all paths', () => {
  it('has what each node answers, cleaned of anything malformed, and says why the others are missing', async () => {
    const clock = new ManualClock();
    const member = (name: string, more = {}) =>
      ({ id: name, name, liveness: 'alive', attributes: { paths: {} }, ...more }) as unknown as Member;
    const members = [
      ...['a', 'b', 'frozen'].map((name) => member(name)),
      member('gone', { liveness: 'dead' }),
      member('old', { attributes: {} }),
      member('witness', { witness: true }),
    ];
    const handlers = new Map<string, (from: PeerId, message: Uint8Array) => void>();
    const reportsOf = (self: Member, own: unknown[]) =>
      new PathReports({
        clock,
        membership: { self, members: () => members },
        transport: {
          send: (to, _channel, message) => (handlers.get(to)?.(self.id, message), true),
          onMessage: (_channel, handler) => (handlers.set(self.id, handler), () => undefined),
        },
        ownPaths: () => Promise.resolve(own as ReportedPath[]),
      });
    const a = reportsOf(member('a'), [path('b')]);
    await a.start();
    await reportsOf(member('b'), [{ ...path('a'), reason: 'x\u001b[2J', via: 7 }, null, { node: 1 }]).start();
    for (const junk of ['{', 'null', '{"answer":99,"paths":[]}']) handlers.get('a')?.('b' as PeerId, Buffer.from(junk));
    const report = a.collect(false);
    await clock.advance(0);
    await clock.advance(ANSWER_MS);
    assert.deepEqual((await report).nodes, [
      { node: 'a', paths: [path('b')] },
      { node: 'b', paths: [path('a', { reason: 'x [2J' })] },
      { node: 'frozen', paths: [], problem: 'its agent did not answer in time' },
      { node: 'gone', paths: [], problem: 'its agent is unreachable' },
      { node: 'old', paths: [], problem: 'it has no pod network yet' },
    ]);
  });

  const REPORT: NetworkReport = {
    nodes: [
      { node: 'a', paths: [path('b'), path('c')] },
      { node: 'b', paths: [path('a'), path('c', { path: 'relay', via: 'a', roundTripMs: 0.25 })] },
      { node: 'c', paths: [path('a', { reachable: false, reason: 'open UDP port 7444' })] },
    ],
  };

  it('is printed with one row for each pair, which shows the worse end', () => {
    const rows = networkTable(REPORT, 'a').trimEnd().split('\n');
    assert.deepEqual(
      rows.map((row) => row.split(/ {2,}/)),
      [
        ['NODES', 'PATH', 'ENCRYPTED', 'ROUND TRIP', 'MTU', 'STATE'],
        ['a - b', 'wireguard', 'yes', '21 ms', '1420', 'ok'],
        ['a - c', 'wireguard', 'yes', '21 ms', '1420', 'unreachable'],
        ['b - c', 'relay via a', 'yes', '0.3 ms', '1420', 'ok'],
      ],
    );
  });

  it('fails the check for a broken path, a failed test or an untested node, and warns of a relay', () => {
    const levels = (report: NetworkReport) => networkFindings(report).map(({ level }) => level);
    assert.deepEqual(levels(REPORT), ['ok', 'error', 'warning']);
    assert.equal(networkFindings(REPORT)[1]?.remedy, 'open UDP port 7444');
    assert.deepEqual(levels({ nodes: [{ node: 'a', paths: [path('b', { failures: ['no kubelet'] })] }] }), ['error']);
    assert.deepEqual(levels({ nodes: [{ node: 'a', paths: [], problem: 'down' }] }), ['error']);
    assert.deepEqual(levels({ nodes: [{ node: 'a', paths: [] }] }), ['ok']);
  });
});
