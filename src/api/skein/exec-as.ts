/**
 * The exec API has no user. A command that begins with {@link EXEC_AS} and `USER[:GROUP]` asks the kubelet to run the
 * rest as that user. Other kubelets find no such program, so it never runs as the wrong one.
 */
import type { Container, Pod } from '../types/core-v1.js';
import { PROJECT_LABEL } from './compose-labels.js';

export const EXEC_AS = 'skein-exec-as';

/** In the same way, this word and a signal's number ask the kubelet to send that signal to the container's process. */
export const EXEC_SIGNAL = 'skein-signal';

/** In other pods, the right to `pods/exec` must not give more than Kubernetes does. */
export function execAsRefusal(
  { metadata, spec }: Pod,
  container: Pick<Container, 'securityContext'> | undefined,
): string | undefined {
  if (metadata.labels?.[PROJECT_LABEL] === undefined) return 'only a Compose service runs commands as another user';
  const isRestricted = container?.securityContext?.runAsNonRoot ?? spec?.securityContext?.runAsNonRoot;
  return isRestricted ? 'a container with runAsNonRoot runs no command as another user' : undefined;
}
