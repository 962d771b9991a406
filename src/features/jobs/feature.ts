/** Runs the scheduled commands inside the services of Compose projects (ADR 90). */
import { execInPod, type ExecDeps } from '../../cluster/network/pod-exec.js';
import type { Feature } from '../feature.js';
import { commandRunner } from './runner.js';

export const createJobs = (node: ExecDeps): Feature => ({
  controller: (deps) => commandRunner(deps, (...rest) => execInPod(node, ...rest)),
});
