/**
 * The CDI devices of this machine, by qualified name (`vendor.com/class=name`). A later directory overrides an earlier
 * one; a name that two files of one directory define is refused. A file that cannot be read costs only its own devices.
 */
import { readdir, readFile, stat } from 'node:fs/promises';
import { join } from 'node:path';
import { errorText } from '../../base/log.js';
import type { CdiGrant, DeviceNode } from '../runtime/device-grants.js';
import { MAX_CDI_BYTES, parseCdiFile, type CdiEdits, type CdiFile } from './cdi-file.js';
import { Turns } from './turns.js';

const MAX_FILES = 1_024;

export interface CdiDevice {
  readonly name: string;
  readonly edits: CdiEdits;
  readonly file: CdiFile;
  readonly directory: string;
}

export interface ResolvedCdi extends CdiGrant {
  /** `NAME=VALUE` */
  readonly env: readonly string[];
  readonly groups: readonly number[];
}

interface ReadFile {
  readonly identity: string;
  readonly content: CdiFile | Error;
}

export class CdiRegistry {
  private files = new Map<string, ReadFile>();
  /** A string value is the reason why the name cannot be used. */
  private byName = new Map<string, CdiDevice | string>();
  private readonly turns = new Turns();

  constructor(
    private readonly directories: readonly string[],
    /** Told once of each version of a file that is refused. */
    private readonly onProblem: (message: string) => void,
  ) {}

  devices(): CdiDevice[] {
    return [...this.byName.values()].filter((device) => typeof device !== 'string');
  }

  /** Reads the files that have changed. */
  refresh(): Promise<void> {
    return this.turns.run('', async () => {
      const files = new Map<string, ReadFile>();
      const byName = new Map<string, CdiDevice | string>();
      for (const directory of this.directories) {
        const definedIn = new Map<string, string>();
        const names = (await readdir(directory).catch(() => [])).filter((name) => /\.(?:json|yaml)$/.test(name));
        for (const path of names
          .sort()
          .slice(0, MAX_FILES)
          .map((name) => join(directory, name))) {
          const read = await this.read(path);
          if (read) files.set(path, read);
          if (!read || read.content instanceof Error) continue;
          for (const { name, containerEdits: edits } of read.content.devices) {
            const qualified = `${read.content.kind}=${name}`;
            const other = definedIn.get(qualified);
            definedIn.set(qualified, path);
            const device = { name, edits, file: read.content, directory };
            byName.set(qualified, other === undefined ? device : `both ${other} and ${path} define it`);
          }
        }
      }
      this.files = files;
      this.byName = byName;
    });
  }

  /** Reads the files first: a driver has just written them. Throws for a name that cannot be used. */
  async resolve(wanted: readonly string[]): Promise<ResolvedCdi> {
    const names = [...new Set(wanted)];
    if (names.length > 0) await this.refresh();
    const all = new Set<CdiEdits>();
    for (const name of names) {
      const device = this.byName.get(name) ?? this.whyUnknown();
      if (typeof device === 'string') throw new Error(`unresolvable CDI device ${name}: ${device}`);
      for (const edits of [device.file.containerEdits, device.edits]) {
        const beyond = edits?.intelRdt ? 'intelRdt' : edits?.netDevices.length ? 'netDevices' : undefined;
        if (beyond) throw new Error(`CDI device ${name} needs ${beyond}, which is not supported`);
        if (edits) all.add(edits);
      }
    }
    const edits = [...all];
    return {
      names,
      env: edits.flatMap(({ env }) => env),
      // The specification has group 0 ignored.
      groups: edits.flatMap(({ additionalGids }) => additionalGids).filter((gid) => gid !== 0),
      nodes: edits.flatMap(({ deviceNodes }) => deviceNodes.map(nodeOf)),
      hooks: edits.flatMap(({ hooks }) => hooks.map(({ hookName, ...hook }) => ({ stage: hookName, ...hook }))),
      mounts: edits.flatMap(({ mounts }) =>
        mounts.map(({ hostPath, containerPath, ...rest }) => ({
          source: hostPath,
          destination: containerPath,
          ...rest,
        })),
      ),
    };
  }

  private whyUnknown(): string {
    const refused = [...this.files].find(([, { content }]) => content instanceof Error)?.[0];
    return `no file in ${this.directories.join(' or ')} defines it${refused ? `, and ${refused} is invalid` : ''}`;
  }

  private async read(path: string): Promise<ReadFile | undefined> {
    const found = await stat(path).catch(() => undefined);
    if (!found?.isFile()) return undefined;
    const identity = `${found.ino} ${found.size} ${found.ctimeMs}`;
    const known = this.files.get(path);
    if (known?.identity === identity) return known;
    try {
      if (found.size > MAX_CDI_BYTES) throw new Error(`the file is larger than ${MAX_CDI_BYTES} bytes`);
      return { identity, content: parseCdiFile(await readFile(path)) };
    } catch (error) {
      this.onProblem(`CDI file ${path} is ignored: ${errorText(error)}`);
      return { identity, content: new Error(errorText(error)) };
    }
  }
}

function nodeOf(node: CdiEdits['deviceNodes'][number]): DeviceNode {
  const { path, hostPath, type, major, minor, fileMode, permissions, uid, gid } = node;
  return {
    hostPath: hostPath || path,
    containerPath: path,
    permissions: permissions === 'none' ? '' : permissions || 'rwm',
    type: type || undefined,
    // Major 0 is how Go leaves the numbers out.
    ...(major ? { major, minor: minor ?? 0 } : {}),
    fileMode: fileMode === undefined ? undefined : fileMode & 0o7777,
    uid,
    gid,
  };
}
