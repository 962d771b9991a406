/** What is wrong now, from everything that the user may see. */
import { useComputed } from '@preact/signals';
import { useMemo } from 'preact/hooks';
import { useApp, useObjects } from './app.js';
import { CLAIMS, DEPLOYMENTS, EVENTS, JOBS, NODES, PODS, SERVICES } from './kinds.js';
import { machineProblems } from '../api/problems/machines.js';
import { objectProblems } from '../api/problems/objects.js';
import type { Problem } from '../api/problems/problem.js';

/** The interval between checks for things that take too long. */
const EVERY_MS = 5_000;

export function useTroubles(): { readonly found: readonly Problem[]; readonly complete: boolean } {
  const { nowMs } = useApp();
  const pods = useObjects(PODS);
  const nodes = useObjects(NODES);
  const deployments = useObjects(DEPLOYMENTS);
  const jobs = useObjects(JOBS);
  const services = useObjects(SERVICES);
  const claims = useObjects(CLAIMS);
  const warnings = useObjects(EVENTS, { query: 'fieldSelector=type%3DWarning' });
  const all = [pods, nodes, deployments, jobs, services, claims, warnings];
  const moment = useComputed(() => Math.floor(nowMs.value / EVERY_MS) * EVERY_MS).value;
  const found = useMemo(
    () => [
      ...machineProblems({
        nowMs: moment,
        list: () => nodes.all.value as never,
        missing: [],
        majority: { held: true, present: 0, registered: 0 },
      }),
      ...objectProblems(
        {
          pods: pods.all.value,
          deployments: deployments.all.value,
          jobs: jobs.all.value,
          services: services.all.value,
          claims: claims.all.value,
          warnings: warnings.all.value,
        },
        moment,
      ),
    ],
    [moment, ...all.map((one) => one.all.value)],
  );
  return { found, complete: pods.complete.value };
}
