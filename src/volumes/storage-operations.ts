/** How long the node takes for volumes, by upstream's name. */
import type { Clock } from '../base/clock.js';
import type { Metrics } from '../base/metrics.js';

const BUCKETS = [0.1, 0.25, 0.5, 1, 2.5, 5, 10, 15, 25, 50, 120, 300, 600];

export class StorageOperations {
  private readonly seconds;

  constructor(
    private readonly clock: Clock,
    metrics: Metrics,
  ) {
    this.seconds = metrics.histogram('storage_operation_duration_seconds', 'Storage operation duration', {
      labelNames: ['migrated', 'operation_name', 'status', 'volume_plugin'],
      buckets: BUCKETS,
    });
  }

  async time<T>(operation: string, plugin: string, run: () => Promise<T>): Promise<T> {
    const began = this.clock.monotonicMs();
    const end = (status: string) =>
      this.seconds.observe((this.clock.monotonicMs() - began) / 1000, {
        migrated: 'false',
        operation_name: operation,
        status,
        volume_plugin: plugin,
      });
    try {
      const result = await run();
      end('success');
      return result;
    } catch (error) {
      end('fail-unknown');
      throw error;
    }
  }
}
