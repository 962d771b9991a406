/** The PersistentVolumeClaims of a project, collected while its services are translated. */
import type { PersistentVolumeClaim } from '../../api/types/core-v1.js';
import { sizeText, type Field } from './field.js';
import { objectName, PROJECT_ANNOTATION, PROJECT_LABEL } from './names.js';

export const DEFAULT_STORAGE_CLASS = 'skein-replicated';
/** Pods that share a ReadWriteOnce volume of these classes are scheduled onto one node, in every release. */
const KEEPS_PODS_TOGETHER = new Set([DEFAULT_STORAGE_CLASS, 'skein-local']);
const DEFAULT_BYTES = 10 * 1024 ** 3;

interface Claim {
  /** The volume or directory that it stands for. */
  readonly origin: string;
  readonly bytes: number;
  readonly storageClass: string;
  readonly services: Set<string>;
}

export class Claims {
  private readonly claims = new Map<string, Claim>();

  constructor(
    private readonly storageClass: string,
    /** Names of the claims that earlier runs created. */
    readonly existing: ReadonlySet<string>,
  ) {}

  /** `options` is the `x-skein` of the volume or mount. */
  use(name: string, origin: string, service: string, options: Field): void {
    const bytes = options.get('size').bytes();
    const storageClass = options.get('storage_class').text();
    const known = this.claims.get(name);
    if (known && known.origin !== origin)
      throw options.error(`${origin} and ${known.origin} would both be the claim ${name}; rename one`);
    this.claims.set(name, {
      origin,
      bytes: bytes ?? known?.bytes ?? DEFAULT_BYTES,
      storageClass: storageClass ?? known?.storageClass ?? this.storageClass,
      services: (known?.services ?? new Set<string>()).add(service),
    });
  }

  /** `overlapping` has the services that can have several pods at once. */
  objects(namespace: string, project: string, overlapping: ReadonlySet<string>): PersistentVolumeClaim[] {
    const [labels, annotations] = [{ [PROJECT_LABEL]: objectName(project) }, { [PROJECT_ANNOTATION]: project }];
    const isShared = (services: ReadonlySet<string>) =>
      services.size > 1 || [...services].some((one) => overlapping.has(one));
    return Array.from(this.claims, ([name, { bytes, storageClass, services }]) => ({
      apiVersion: 'v1',
      kind: 'PersistentVolumeClaim',
      metadata: { name, namespace, labels, annotations },
      spec: {
        accessModes: [isShared(services) && !KEEPS_PODS_TOGETHER.has(storageClass) ? 'ReadWriteMany' : 'ReadWriteOnce'],
        storageClassName: storageClass,
        resources: { requests: { storage: sizeText(bytes) } },
      },
    }));
  }
}
