/**
 * The rows that show most of what containers do, on two real hosts: one or two for each mechanism. `npm run conformance -- --hosts`
 * runs them all.
 */
import { noHostsReason } from '../e2e/harness/lab.js';
import { loudlySkipped } from '../e2e/harness/report.js';
import { startHosts } from './clusters/hosts.js';
import { describeRows } from './suite.js';
import { readRows } from './table.js';

const CHOICE = new Set([
  // Volumes: owner and mode, all sources in one, changes while the pod runs, parts of a volume, memory.
  'secvol-fsgroup',
  'proj-combined',
  'pcm-optional-updates',
  'expand-subpath-writes',
  'ed-nonroot-0644-mem',
  // Containers: order, restarts, probes, hooks, what they may do, and what is added later.
  'init-always',
  'restart-policy',
  'probe-live-http-fail',
  'hook-prestop-http',
  'sec-no-escalation',
  'ephemeral-create',
  'sa-mount',
  'resize-burstable',
  'image-volume',
  // Network: names, host ports, both protocols across nodes, a Service that becomes another and remembers its clients.
  'dns-services',
  'hostport-no-conflict',
  'net-intrapod-udp',
  'svc-ext-to-nodeport',
  'svc-affinity-cip',
]);

const reason = noHostsReason();
if (reason !== undefined) {
  describe('Kubernetes conformance on real hosts', () => {
    it('runs rows', function () {
      loudlySkipped(reason);
      this.skip();
    });
  });
} else {
  describeRows('Kubernetes conformance on real hosts', {
    rows: readRows().filter(({ id }) => CHOICE.has(id)),
    concurrency: 10,
    start: () => startHosts(2),
  });
}
