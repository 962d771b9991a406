/**
 * What containerd runs for the handler of a RuntimeClass: an OCI program behind the runc shim, or a shim of its own.
 */
import { RuntimeError } from '../runtime.js';
import { runtimeOf } from './oci-program.js';

/** The handlers, under the names that their own guides use. One that is not installed fails with containerd's error. */
const KNOWN: Readonly<Record<string, string>> = {
  runc: 'runc',
  crun: 'crun',
  youki: 'youki',
  nvidia: 'nvidia-container-runtime',
  runsc: 'io.containerd.runsc.v1',
  kata: 'io.containerd.kata.v2',
};

export function handlerRuntime(
  handler: string,
  configured: Readonly<Record<string, string>> | undefined,
  systemdCgroup: boolean,
): object {
  const program = new Map(Object.entries({ ...KNOWN, ...configured })).get(handler);
  if (program === undefined) {
    throw new RuntimeError('ERR_SANDBOX', `failed to get sandbox runtime: no runtime for "${handler}" is configured`);
  }
  return program.startsWith('io.containerd.') ? { name: program } : runtimeOf(program, systemdCgroup);
}

/** Runtimes that put a pod into one virtual machine or kernel learn from these which containers belong together. */
export const podAnnotations = (kind: 'sandbox' | 'container', sandboxId: string): Record<string, string> => ({
  'io.kubernetes.cri.container-type': kind,
  'io.kubernetes.cri.sandbox-id': sandboxId,
});
