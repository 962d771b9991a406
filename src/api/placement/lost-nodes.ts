/** How long work that must not run twice stays on a node that may only be cut off. Pure. */
import type { Toleration } from '../types/core-v1.js';

/** Kubernetes' default for every pod. */
export const PATIENT_SECONDS = 300;

export const patientTolerations = (): Toleration[] =>
  ['node.kubernetes.io/not-ready', 'node.kubernetes.io/unreachable'].map((key) => ({
    key,
    operator: 'Exists',
    effect: 'NoExecute',
    tolerationSeconds: PATIENT_SECONDS,
  }));
