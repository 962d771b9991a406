/** This node's paths to the other nodes as metrics. */
import type { Cancel, Clock } from '../../base/clock.js';
import type { Service } from '../../base/lifecycle.js';
import type { Gauge, Labels, Metrics } from '../../base/metrics.js';
import type { PathView } from '../../node/network/paths/status.js';

/** Round trips change without an event. In milliseconds. */
const REFRESH_MS = 10_000;

export function pathMetrics(
  { clock, metrics }: { readonly clock: Clock; readonly metrics: Metrics },
  view: PathView,
): Service {
  const info = metrics.gauge('skein_network_path_info', 'The path of pod traffic to a node', [
    'peer',
    'path',
    'encrypted',
  ]);
  const up = metrics.gauge('skein_network_path_up', 'Whether probes on the path to a node are answered', ['peer']);
  const roundTrip = metrics.gauge('skein_network_path_round_trip_seconds', 'Round trip of the path to a node', [
    'peer',
  ]);
  const mtu = metrics.gauge('skein_network_path_mtu_bytes', 'MTU of the path to a node', ['peer']);
  const shown: [Gauge, Labels][] = [];
  const show = (gauge: Gauge, value: number | undefined, labels: Labels) => {
    if (value === undefined) return;
    gauge.set(value, labels);
    shown.push([gauge, labels]);
  };
  const refresh = () => {
    for (const [gauge, labels] of shown.splice(0)) gauge.remove(labels);
    for (const path of view.paths()) {
      const peer = { peer: path.node };
      show(info, 1, { ...peer, path: path.path, encrypted: String(path.encrypted) });
      show(up, path.reachable === undefined ? undefined : Number(path.reachable), peer);
      show(roundTrip, path.roundTripMs === undefined ? undefined : path.roundTripMs / 1000, peer);
      show(mtu, path.mtu, peer);
    }
  };
  let cancels: Cancel[] = [];
  return {
    name: 'network/metrics',
    start: () => {
      cancels = [view.onPathChange(refresh), clock.interval(REFRESH_MS, refresh)];
      refresh();
      return Promise.resolve();
    },
    stop: () => {
      for (const cancel of cancels.splice(0)) cancel();
      return Promise.resolve();
    },
  };
}
