/**
 * The project's files for the claims of its paths. Every pod that mounts such a claim carries them, and its node merges
 * them with what the services have written.
 */
import { posix } from 'node:path';
import { DIRECTORY_MARK } from '../../api/skein/docker-annotations.js';
import { CONFLICT_CHOICES, MERGED_VOLUMES } from '../../api/skein/merged-files.js';
import { isRecord } from '../../base/is-record.js';
import { ComposeError } from '../problems.js';
import type { Context, Draft } from './draft.js';
import type { Field } from './field.js';
import { noteMergedOwners } from './owners.js';
import type { Location, ProjectDirectories } from './project-directories.js';
import { projectedFiles, readContent, readDirectory, type ProjectFile } from './project-files.js';

/** An imported directory that has more is taken for data alone. */
const MAX_IMPORTED_BYTES = 2 ** 20;
const MAX_NAMED = 5;
const NO_FILL = 'x-skein: {fill: false} on the mount';

const isFile = ({ path }: ProjectFile) => posix.basename(path) !== DIRECTORY_MARK;

export class FilledClaims {
  private readonly files = new Map<string, readonly ProjectFile[] | undefined>();

  constructor(
    private readonly context: Context,
    private readonly directories: ProjectDirectories,
  ) {}

  /** Call this when the service has all its mounts. */
  addTo(draft: Draft): void {
    const claimed = draft.pod.volumes?.filter((one) => one.persistentVolumeClaim) ?? [];
    for (const { name, persistentVolumeClaim } of claimed) {
      const location = persistentVolumeClaim && this.directories.ofClaim(persistentVolumeClaim.claimName);
      if (!location) continue;
      const { root, base, claimName } = location;
      const choice = this.directories.option(root, 'on_conflict')?.choice(...CONFLICT_CHOICES);
      const field = this.directories.mountsOf(root)[0] ?? draft.service.get('volumes');
      if (!this.files.has(claimName)) this.files.set(claimName, this.choose(location, field));
      const files = this.files.get(claimName);
      if (!files) continue;
      const source = `${name}-files`;
      const placed = files.map((one) => ({ ...one, path: posix.join(base, one.path) }));
      draft.pod.volumes?.push({ name: source, ...projectedFiles(draft, placed, true) });
      draft.annotate(MERGED_VOLUMES, [source, name, ...(choice ? [choice] : [])].join(':'));
      noteMergedOwners(draft, source, location, files);
    }
  }

  /** Paths are below the claim's own, and empty for a single file. Undefined leaves the claim as it is. */
  private choose(location: Location, field: Field): readonly ProjectFile[] | undefined {
    const { claims, files, options } = this.context;
    const { root, base, claimName } = location;
    const shown = this.directories.shown(root);
    const wish = this.directories.option(root, 'fill')?.flag();
    const earlier = claims.filesOf(claimName);
    const isNew = !claims.existing.has(claimName);
    if (isNew) claims.noteFiles(claimName, []);
    const kind = files.stat(root)?.kind;
    // Another checkout may lack what Git ignores.
    if (wish === false || kind === undefined || (earlier === false && !wish)) return undefined;
    if (!base && kind !== 'directory') {
      field.warnOfData(
        `${shown} is not mounted, because it was missing before and became a directory in the volume ${claimName}; ` +
          `to use the file, run skein down, skein delete pvc ${claimName} -n ${this.context.namespace}, and skein up`,
      );
      return undefined;
    }
    const isFilled = Boolean(base) || wish === true || (Array.isArray(earlier) && earlier.length > 0);
    const isImported = isNew && options.importsDirectories === true;
    const found = isFilled ? this.read(this.context, location, field) : this.tryReading(location, field, isImported);
    if (!found) {
      const text = `${shown} is too large or cannot be read, so its changes do not reach the volume ${claimName}`;
      if (isImported) claims.noteFiles(claimName, false);
      field.warn(isImported ? text : `${text}; ${NO_FILL} says that they need not`, isImported ? 'difference' : 'data');
      return undefined;
    }
    const paths = found.filter(isFile).map(({ path }) => path);
    if (!isFilled && paths.length === 0) return undefined;
    if (!isFilled && earlier === undefined && claims.withData.has(claimName))
      field.warnOfData(
        `the files in ${shown} go into the volume ${claimName}, which has data already; ` +
          `if they are only an old copy of that data, set ${NO_FILL}`,
      );
    const present = new Set(paths);
    this.warnOfRemoved(location, field, Array.isArray(earlier) ? earlier.filter((one) => !present.has(one)) : []);
    claims.noteFiles(claimName, paths);
    return found;
  }

  private warnOfRemoved({ root, claimName }: Location, field: Field, paths: readonly string[]): void {
    if (paths.length === 0) return;
    const named = paths.slice(0, MAX_NAMED).map((path) => this.directories.shown(posix.join(root, path)));
    const more = paths.length > MAX_NAMED ? ` and ${paths.length - MAX_NAMED} more` : '';
    field.warnOfData(
      `the project no longer has ${named.join(', ')}${more}, so the volume ${claimName} loses that too; ` +
        `to leave the volume as it is, set ${NO_FILL}`,
    );
  }

  private read(context: Context, { root }: Location, field: Field): ProjectFile[] {
    const { kind, mode = 0 } = context.files.stat(root) ?? {};
    if (kind !== 'directory') return [{ path: '', content: readContent(context, root, field), mode }];
    const inner = this.directories.volumesBelow(root).map((one) => one.root);
    const top = { path: DIRECTORY_MARK, content: Buffer.alloc(0), mode: 0o777 };
    return [top, ...readDirectory(context, root, field, inner)];
  }

  /** The directory of a claim that it has not filled so far may hold any amount of data, of any owner. */
  private tryReading(location: Location, field: Field, isImported: boolean): ProjectFile[] | undefined {
    const { room } = this.context;
    const bytes = isImported ? Math.min(room.bytes, MAX_IMPORTED_BYTES) : room.bytes;
    const own = { bytes };
    try {
      const files = this.read({ ...this.context, room: own }, location, field);
      room.bytes -= bytes - own.bytes;
      return files;
    } catch (error) {
      if (error instanceof ComposeError || (isRecord(error) && error['code'] === 'EACCES')) return undefined;
      throw error;
    }
  }
}
