/** The PersistentVolumeClaims of a project, collected while its services are translated. */
import { BACKUP_ANNOTATION } from '../../api/backups/resources.js';
import { parseQuantity } from '../../api/quantity.js';
import { ANNOTATION, annotationOf } from '../../api/storage/claims.js';
import { isJournalValue, JOURNAL_ANNOTATION } from '../../api/storage/journal.js';
import {
  ASYNC_CLASS,
  DEFAULT_SYNC_SECONDS,
  leastLossSeconds,
  MAX_LOSS_ANNOTATION,
  MOST_LOSS_SECONDS,
} from '../../api/storage/max-loss.js';
import { parsePoints, POINTS } from '../../api/storage/points.js';
import type { PersistentVolumeClaim } from '../../api/types/core-v1.js';
import { isRecord } from '../../base/is-record.js';
import { ComposeError } from '../problems.js';
import { sizeText, type Field } from './field.js';
import {
  DIRECTORIES_ANNOTATION,
  DIRECTORY_ANNOTATION,
  FILES_ANNOTATION,
  IMAGE_VOLUMES_ANNOTATION,
  objectName,
  OWNERS_ANNOTATION,
  parseNote,
  PROJECT_ANNOTATION,
  PROJECT_LABEL,
} from './names.js';

export const DEFAULT_STORAGE_CLASS = 'skein-replicated';
export const REPLICATED_STORAGE_CLASSES: ReadonlySet<string> = new Set([DEFAULT_STORAGE_CLASS, ASYNC_CLASS]);
/** Volumes of these classes stay on the machine where they were made. */
const LOCAL_STORAGE_CLASSES = new Set(['skein-local', 'skein-directory']);
/** Pods that share a ReadWriteOnce volume of these classes are scheduled onto one node, in every release. */
const KEEPS_PODS_TOGETHER = new Set([...REPLICATED_STORAGE_CLASSES, ...LOCAL_STORAGE_CLASSES]);
const DEFAULT_BYTES = 10 * 1024 ** 3;

interface Claim {
  /** The volume or directory that the claim represents. */
  readonly origin: string;
  readonly bytes: number | undefined;
  readonly storageClass: string | undefined;
  /** The value of the annotation {@link POINTS}. */
  readonly points: string | undefined;
  readonly maxLossSeconds: number | undefined;
  readonly journal: string | undefined;
  /** Backups leave it out. */
  readonly isSkipped: boolean;
  readonly services: Set<string>;
}

export interface ClaimPlan {
  readonly object: PersistentVolumeClaim;
  readonly origin: string;
  /** The file gives no size, so it may be made smaller to fit. */
  readonly hasDefaultSize: boolean;
}

/** Where a claim has a `VOLUME` of a service's image. */
export interface ImageVolume {
  readonly service: string;
  readonly path: string;
  /** In a claim of anonymous volumes, this is below the directory of each replica. */
  readonly directory: string;
}

const isImageVolume = (value: unknown): value is ImageVolume =>
  isRecord(value) && ['service', 'path', 'directory'].every((key) => typeof value[key] === 'string');

export const requestedBytes = ({ spec }: PersistentVolumeClaim): number =>
  parseQuantity(spec?.resources?.requests?.['storage'] ?? 0).value;

/** Whether the claim has no volume and waits for no data, so that it can be recreated with another size or class. */
export const isBlank = ({ spec, status }: PersistentVolumeClaim): boolean =>
  !spec?.volumeName && !spec?.dataSource && !spec?.dataSourceRef && (status?.phase ?? 'Pending') === 'Pending';

function maxLossIn(field: Field | undefined): number | undefined {
  const seconds = field?.seconds();
  const least = leastLossSeconds(DEFAULT_SYNC_SECONDS);
  if (field && seconds && (seconds < least || seconds > MOST_LOSS_SECONDS))
    throw field.error(`must be 0s, or from ${least}s to ${MOST_LOSS_SECONDS / 3_600}h`);
  return seconds;
}

function journalIn(field: Field | undefined): string | undefined {
  const text = field?.text();
  const value = text === 'true' ? 'fast' : text === 'false' ? 'off' : text;
  if (field && value !== undefined && !isJournalValue(value)) throw field.error('must be true, false, fast or safe');
  return value;
}

export class Claims {
  private readonly claims = new Map<string, Claim>();
  private readonly external = new Set<string>();
  private readonly directories = new Map<string, Set<string>>();
  private readonly files = new Map<string, readonly string[] | false>();
  private readonly owners = new Map<string, Map<string, unknown>>();
  private readonly imageVolumes = new Map<string, readonly ImageVolume[]>();
  /** The claims that have a volume and are not being deleted. */
  readonly withData: ReadonlyMap<string, PersistentVolumeClaim>;
  /** The claims that earlier runs created. */
  readonly existing: ReadonlyMap<string, PersistentVolumeClaim>;

  constructor(
    private readonly storageClass: string,
    existing: readonly PersistentVolumeClaim[],
  ) {
    this.existing = new Map(existing.map((claim) => [claim.metadata.name ?? '', claim]));
    this.withData = new Map([...this.existing].filter(([, one]) => !isBlank(one) && !one.metadata.deletionTimestamp));
    for (const [name, { metadata }] of this.withData) {
      const noted = parseNote(metadata.annotations?.[IMAGE_VOLUMES_ANNOTATION]);
      if (Array.isArray(noted)) this.imageVolumes.set(name, noted.filter(isImageVolume));
    }
  }

  /** `options` is the `x-skein` of the volume or mount. */
  use(name: string, origin: string, service: string, options?: Field): void {
    const bytes = options?.get('size').bytes();
    const storageClass = options?.get('storage_class').text();
    const points = options?.get('points').text();
    const choice = parsePoints(points ?? 'true');
    if (options && choice.type === 'invalid') throw options.get('points').error(choice.why.replace(`${POINTS} `, ''));
    const known = this.claims.get(name);
    if (known && known.origin !== origin) {
      const text = `${origin} and ${known.origin} would both be the claim ${name}; rename one`;
      throw options?.error(text) ?? new ComposeError(text);
    }
    const kept = this.kept(name);
    if (kept && bytes !== undefined && bytes < requestedBytes(kept))
      options?.get('size').warn(`a volume cannot shrink, so it keeps ${sizeText(requestedBytes(kept))}`);
    if (kept && storageClass !== undefined && storageClass !== kept.spec?.storageClassName)
      options
        ?.get('storage_class')
        .warnOfData(`a volume cannot change its class, so it keeps ${kept.spec?.storageClassName}`);
    this.claims.set(name, {
      origin,
      bytes: bytes ?? known?.bytes,
      storageClass: storageClass ?? known?.storageClass,
      points: points ?? known?.points,
      isSkipped: options?.get('backup').flag() === false || known?.isSkipped === true,
      maxLossSeconds: maxLossIn(options?.get('max_loss')) ?? known?.maxLossSeconds,
      journal: journalIn(options?.get('journal')) ?? known?.journal,
      services: (known?.services ?? new Set<string>()).add(service),
    });
  }

  /** A claim that the project has made stays in its group of services when the files mark it as external. */
  useExternal(name: string): void {
    if (this.withData.has(name)) this.external.add(name);
  }

  /** False for an external volume. */
  isOwn(name: string): boolean {
    return this.claims.has(name);
  }

  /** Shares a claim that another service has requested. */
  share(name: string, service: string): void {
    this.claims.get(name)?.services.add(service);
  }

  /** The directories below a claim's own that this run or an earlier one has mounted from it. May be added to. */
  directoriesOf(name: string): Set<string> {
    const noted = parseNote(this.existing.get(name)?.metadata.annotations?.[DIRECTORIES_ANNOTATION]);
    const directories = this.directories.get(name) ?? new Set(Array.isArray(noted) ? noted.map(String) : []);
    this.directories.set(name, directories);
    return directories;
  }

  /** The project's files that were last deployed into a claim; false if it takes none, undefined if it does not say. */
  filesOf(name: string): string[] | false | undefined {
    const noted = parseNote(this.existing.get(name)?.metadata.annotations?.[FILES_ANNOTATION]);
    return Array.isArray(noted) ? noted.map(String) : noted === false ? false : undefined;
  }

  noteFiles(name: string, paths: readonly string[] | false): void {
    this.files.set(name, paths);
  }

  /** The owners of a claim's directories. May be added to while it has no data. */
  ownersOf(name: string): Map<string, unknown> {
    const known = this.owners.get(name);
    if (known) return known;
    const noted = parseNote(this.withData.get(name)?.metadata.annotations?.[OWNERS_ANNOTATION]);
    const owners = new Map(isRecord(noted) ? Object.entries(noted) : []);
    this.owners.set(name, owners);
    return owners;
  }

  /** The `VOLUME`s of a service that this run or an earlier one has put into claims. The record outlives `down`. */
  imageVolumesOf(service: string): (ImageVolume & { readonly claim: string })[] {
    return [...this.imageVolumes].flatMap(([claim, volumes]) =>
      volumes.filter((one) => one.service === service).map((one) => ({ ...one, claim })),
    );
  }

  noteImageVolume(name: string, volume: ImageVolume): void {
    const volumes = this.imageVolumes.get(name) ?? [];
    const at = volumes.findIndex(({ service, path }) => service === volume.service && path === volume.path);
    this.imageVolumes.set(name, at < 0 ? [...volumes, volume] : volumes.with(at, volume));
  }

  /** Whether it is a claim of the project whose pods must all be on one machine. */
  keepsTogether(name: string): boolean {
    return (this.claims.has(name) || this.external.has(name)) && KEEPS_PODS_TOGETHER.has(this.classOf(name));
  }

  /** The machine on which its volume was made, and whether it stays there. */
  placeOf(name: string): { readonly node: string; readonly isFixed: boolean } | undefined {
    const kept = this.kept(name);
    const node = kept && annotationOf(kept, ANNOTATION.selectedNode);
    return node === undefined ? undefined : { node, isFixed: LOCAL_STORAGE_CLASSES.has(this.classOf(name)) };
  }

  /** `overlapping` has the services that can have several pods at once. */
  plans(namespace: string, project: string, overlapping: ReadonlySet<string>): ClaimPlan[] {
    return Array.from(
      this.claims,
      ([name, { origin, bytes, points, maxLossSeconds, journal, isSkipped, services }]) => {
        const kept = this.kept(name);
        const storageClassName = this.classOf(name);
        const isShared = services.size > 1 || [...services].some((one) => overlapping.has(one));
        const mode = isShared && !KEEPS_PODS_TOGETHER.has(storageClassName) ? 'ReadWriteMany' : 'ReadWriteOnce';
        const storage = sizeText(bytes ?? DEFAULT_BYTES);
        const grows = !kept || (bytes ?? 0) > requestedBytes(kept);
        const directories = [...this.directoriesOf(name)].sort();
        const volumes = this.imageVolumes.get(name);
        const owners = this.ownersOf(name);
        const files = this.files.get(name) ?? this.filesOf(name);
        const annotations = {
          [PROJECT_ANNOTATION]: project,
          ...(points !== undefined && { [POINTS]: points }),
          ...(maxLossSeconds !== undefined && { [MAX_LOSS_ANNOTATION]: String(maxLossSeconds) }),
          ...(journal !== undefined && { [JOURNAL_ANNOTATION]: journal }),
          ...(directories.length > 0 && { [DIRECTORIES_ANNOTATION]: JSON.stringify(directories) }),
          ...(origin.startsWith('./') && { [DIRECTORY_ANNOTATION]: origin }),
          ...(files !== undefined && { [FILES_ANNOTATION]: JSON.stringify(files) }),
          ...(isSkipped && { [BACKUP_ANNOTATION.skip]: 'true' }),
          ...(owners.size > 0 && { [OWNERS_ANNOTATION]: JSON.stringify(Object.fromEntries(owners)) }),
          ...(volumes && { [IMAGE_VOLUMES_ANNOTATION]: JSON.stringify(volumes) }),
        };
        const object: PersistentVolumeClaim = {
          apiVersion: 'v1',
          kind: 'PersistentVolumeClaim',
          metadata: { name, namespace, labels: { [PROJECT_LABEL]: objectName(project) }, annotations },
          spec: {
            accessModes: kept?.spec?.accessModes ?? [mode],
            storageClassName,
            resources: grows ? { requests: { storage } } : (kept.spec?.resources ?? {}),
          },
        };
        return { object, origin, hasDefaultSize: bytes === undefined };
      },
    );
  }

  /** The class and access modes of such a claim cannot change, and it cannot shrink. */
  private kept(name: string): PersistentVolumeClaim | undefined {
    const live = this.existing.get(name);
    return live && !isBlank(live) ? live : undefined;
  }

  private classOf(name: string): string {
    const kept = this.kept(name);
    return kept ? (kept.spec?.storageClassName ?? '') : (this.claims.get(name)?.storageClass ?? this.storageClass);
  }
}
