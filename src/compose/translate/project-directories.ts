/**
 * Where a mounted path of the project is kept. It is in a claim if a service writes to it or it has no files, and
 * copied otherwise. Directories that contain each other do so in the containers too.
 */
import { posix } from 'node:path';
import { isRecord } from '../../base/is-record.js';
import { RELATIVE } from '../read/long-forms.js';
import { pathBelow } from './attach.js';
import type { Context } from './draft.js';
import type { Field } from './field.js';
import { DIRECTORY_ANNOTATION, objectName, shortHash } from './names.js';
import { skeletonOf } from './project-files.js';

/**
 * Where a claim that was made for a path with files has that directory or file. A file cannot be a claim's root, and
 * the record of the merge stays out of the service's sight.
 */
const CONTENTS = 'contents';

export const isOutside = ({ project }: Context, mount: Field): boolean =>
  !mount.get(RELATIVE).flag() &&
  `${posix.relative(project.directory, mount.get('source').required())}/`.startsWith('../');

/** The volume that has a project path. */
export interface Location {
  /** The path that the claim represents. */
  readonly root: string;
  readonly claimName: string;
  /** The place of `root` in the claim. */
  readonly base: typeof CONTENTS | '';
  /** Below `root`. */
  readonly subPath?: string;
}

/** Its path in the claim, which is empty for the claim's root. */
export const placeOf = ({ base, subPath = '' }: Pick<Location, 'base' | 'subPath'>): string =>
  [base, subPath].filter(Boolean).join('/');

/** The claim's name tells its base, so that one from the trash or a backup needs no annotation. */
function claimFor(directory: string, root: string, base: Location['base']): Location {
  const relative = posix.relative(directory, root);
  const hash = shortHash(base ? [relative, base] : relative);
  return { root, base, claimName: `${objectName(relative).slice(0, 31)}-${hash}` };
}

/** Whether the claim is filled from the project's files in every case, and so never by an import. */
export const isForFiles = (directory: string, path: string, claim: string): boolean =>
  claimFor(directory, posix.resolve(directory, path), CONTENTS).claimName === claim;

/** Undefined for a directory with files. */
export function readableSkeleton(context: Context, path: string): string[] | undefined {
  try {
    return context.files.stat(path)?.kind === 'directory' ? skeletonOf(context, path) : [];
  } catch (error) {
    // An imported directory often belongs to a container's user, and the volume has all that is in it.
    if (isRecord(error) && error['code'] === 'EACCES') return [];
    throw error;
  }
}

export class ProjectDirectories {
  /** The project paths that services mount, each with its mounts. */
  private readonly mounted = new Map<string, Field[]>();
  private readonly written = new Set<string>();
  /** Those that a service with one replica writes to. */
  private readonly kept = new Set<string>();
  private readonly locations = new Map<string, Location | undefined>();

  constructor(private readonly context: Context) {}

  /** Call this for the mounts of all services before any is translated. */
  note(mount: Field, hasReplicas: boolean): void {
    if (mount.get('type').text() !== 'bind' || isOutside(this.context, mount)) return;
    const path = mount.get('source').required();
    this.mounted.set(path, [...this.mountsOf(path), mount]);
    if (mount.get('read_only').flag()) return;
    this.written.add(path);
    if (!hasReplicas) this.kept.add(path);
  }

  mountsOf(path: string): readonly Field[] {
    return this.mounted.get(path) ?? [];
  }

  /** A key of `x-skein`, from whichever mount of the path has it. */
  option(path: string, key: string): Field | undefined {
    const fields = this.mountsOf(path).map((mount) => mount.get('x-skein').get(key));
    const [first, ...others] = fields.filter(({ isSet }) => isSet);
    const other = others.find((one) => one.text() !== first?.text());
    if (other) throw other.error(`it differs from ${first?.name}, which is about the same volume`);
    return first;
  }

  shown(path: string): string {
    return `./${posix.relative(this.context.project.directory, path)}`;
  }

  /** Undefined for what is copied. */
  locate(path: string): Location | undefined {
    if (!this.locations.has(path)) this.locations.set(path, this.find(path));
    return this.locations.get(path);
  }

  /** The location of a claim's own path, if {@link locate} has returned that claim. */
  ofClaim(name: string): Location | undefined {
    const found = [...this.locations.values()].find((one) => one?.claimName === name);
    return found && { root: found.root, claimName: name, base: found.base };
  }

  /** The paths inside `path` that have a claim of their own, whether they are mounted now or were before. */
  volumesBelow(path: string): Location[] {
    const earlier = [...this.context.claims.withData].flatMap(([name, { metadata }]) => {
      const root = posix.resolve(this.context.project.directory, metadata.annotations?.[DIRECTORY_ANNOTATION] ?? '');
      return this.existing(root)?.claimName === name ? [root] : [];
    });
    const known = new Set([...this.mounted.keys(), ...earlier]);
    const inside = [...known].filter((other) => pathBelow(path, other) !== undefined).sort();
    return inside.flatMap((other) => this.locate(other) ?? []).filter(({ root, subPath }) => !subPath && root !== path);
  }

  /**
   * An unused claim that may belong to a directory inside `path`. One that was restored from the trash records
   * no directory, so only its name indicates it.
   */
  unrecordedBelow(path: string): string | undefined {
    const prefix = `${objectName(posix.relative(this.context.project.directory, path))}-`.slice(0, 31);
    return [...this.context.claims.withData].find(
      ([name, { metadata }]) =>
        metadata.annotations?.[DIRECTORY_ANNOTATION] === undefined &&
        /-[0-9a-f]{10}$/.test(name) &&
        name.slice(0, -11).startsWith(prefix) &&
        [...this.mounted.keys()].every((other) => this.existing(other)?.claimName !== name),
    )?.[0];
  }

  /** The nearest volume around `path`, whether it is mounted now or was before. */
  around(path: string): Required<Location> | undefined {
    const parent = posix.dirname(path);
    if (parent === path) return undefined;
    const isKnown = this.mounted.has(parent) || this.existing(parent) !== undefined;
    const outer = (isKnown ? this.locate(parent) : undefined) ?? this.around(parent);
    return outer && { ...outer, subPath: posix.relative(outer.root, path) };
  }

  private existing(root: string): Location | undefined {
    const { claims, project } = this.context;
    const own = [claimFor(project.directory, root, ''), claimFor(project.directory, root, CONTENTS)];
    return own.find(({ claimName }) => claims.existing.has(claimName));
  }

  /** Once a path is in a volume it stays in that one: files or mounts that appear later must not replace its data. */
  private find(path: string): Location | undefined {
    const { claims, files, options, project } = this.context;
    const existing = this.existing(path);
    const outer = this.around(path);
    if (existing) return existing;
    for (let inner = outer; inner; inner = this.around(inner.root)) {
      const subPath = posix.relative(inner.root, path);
      if (claims.directoriesOf(inner.claimName).has(subPath)) return { ...inner, subPath };
    }
    const [plain, filled] = [claimFor(project.directory, path, ''), claimFor(project.directory, path, CONTENTS)];
    const kind = files.stat(path)?.kind;
    const isChosen = this.mountsOf(path).some((mount) => mount.get('x-skein').isSet);
    const isImported = kind === 'directory' && options.importsDirectories === true;
    if (isChosen && (isImported || this.option(path, 'fill')?.flag() === false)) return plain;
    if (isImported && (outer || this.written.has(path))) return outer ?? plain;
    const hasFiles = kind !== undefined && (kind !== 'directory' || !skeletonOf(this.context, path));
    if (isChosen) return hasFiles ? filled : plain;
    if (!hasFiles) return outer ?? plain;
    if (outer?.base) return outer;
    return this.kept.has(path) ? filled : undefined;
  }
}
