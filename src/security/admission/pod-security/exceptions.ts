/** Leaves out of a check what the namespace has been allowed one by one. Pure. */
import { allowsPath, isLoopbackAddress, isOnlyRead, type MachineAccess } from '../../../api/skein/machine-access.js';
import type { Subject } from './subject.js';

export function withoutAllowed(subject: Subject, { paths, ports }: MachineAccess): Subject {
  if (paths.length === 0 && ports.size === 0) return subject;
  const volumes = (subject.spec.volumes ?? []).filter(
    ({ name, hostPath }) =>
      !hostPath || !allowsPath(paths, { path: hostPath.path, isReadOnly: isOnlyRead(name, subject.containers) }),
  );
  const containers = subject.containers.map((container) => ({
    ...container,
    ports: (container.ports ?? []).filter(
      ({ hostIP, hostPort = 0 }) => !(isLoopbackAddress(hostIP) && ports.has(hostPort)),
    ),
  }));
  return { ...subject, spec: { ...subject.spec, volumes }, containers };
}
