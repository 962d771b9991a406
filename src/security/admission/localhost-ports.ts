/**
 * Programs on a node trust what answers at 127.0.0.1. So a Service may ask for ports there only where a pod may have
 * host ports, or where each of its ports is allowed. Elsewhere the annotation is removed, and the Service works
 * without it.
 */
import { LOCALHOST_PORTS } from '../../api/skein/docker-annotations.js';
import { machineAccessOf } from '../../api/skein/machine-access.js';
import type { Service } from '../../api/types/core-v1.js';
import type { AdmissionPlugin } from './admission.js';
import { policyOf } from './pod-security/policy.js';

export const localhostPorts: AdmissionPlugin = {
  name: 'LocalhostPorts',

  // A write to the status can change annotations too.
  handles: ({ operation, group, resource }) => operation !== 'DELETE' && group === '' && resource === 'services',

  admit({ object, namespace, effects }, lookups) {
    const annotations = object?.metadata.annotations;
    if (annotations?.[LOCALHOST_PORTS] === undefined) return;
    const metadata = lookups.get('', 'namespaces', '', namespace)?.metadata;
    const { level } = policyOf(metadata?.labels).enforce;
    const allowed = machineAccessOf(metadata).ports;
    const ports = (object as Service).spec?.ports ?? [];
    if (level === 'privileged' || (ports.length > 0 && ports.every(({ port }) => allowed.has(port)))) return;
    delete annotations[LOCALHOST_PORTS];
    effects.warn(`the annotation ${LOCALHOST_PORTS} is removed: the Pod Security level ${level} forbids host ports`);
  },
};
