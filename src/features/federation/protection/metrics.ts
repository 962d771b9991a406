/** The metrics of protections, exported by the peer that runs the controllers. */
import type { Counter, Gauge, Metrics } from '../../../base/metrics.js';
import type { Stored } from '../../../api/object.js';
import { conditionOf, isServing, STANDBY_READY, type Protection } from '../../../api/federation/protection.js';

export class ProtectionMetrics {
  private readonly gauges: readonly (readonly [Gauge, (protection: Protection) => number | undefined])[];
  private readonly changes: Counter;

  constructor(metrics: Metrics) {
    const labels = ['namespace'];
    this.gauges = [
      [
        metrics.gauge(
          'skein_protection_serving',
          'Whether this cluster is the home of the namespace and may run its pods',
          labels,
        ),
        (one) => Number(isServing(one)),
      ],
      [
        metrics.gauge('skein_protection_standby_ready', 'Whether the standby of the namespace could take over', labels),
        (one) => Number(conditionOf(one, STANDBY_READY)?.status === 'True'),
      ],
      [
        metrics.gauge('skein_protection_data_age_seconds', "Age of the standby's copy of the namespace", labels),
        ({ status }) => status?.dataAgeSeconds,
      ],
      [
        metrics.gauge('skein_protection_epoch', 'Grows with each move of the namespace', labels),
        ({ status }) => status?.epoch,
      ],
    ];
    this.changes = metrics.counter('skein_protection_transitions_total', 'Changes of phase, by reason', [
      'namespace',
      'reason',
    ]);
  }

  show(protection: Stored<Protection>): void {
    const labels = { namespace: protection.metadata.name };
    for (const [gauge, valueOf] of this.gauges) {
      const value = valueOf(protection);
      if (value === undefined) gauge.remove(labels);
      else gauge.set(value, labels);
    }
  }

  hide(namespace: string): void {
    for (const [gauge] of this.gauges) gauge.remove({ namespace });
  }

  changed(namespace: string, reason: string): void {
    this.changes.inc({ namespace, reason });
  }
}
