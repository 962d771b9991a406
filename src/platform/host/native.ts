/** Reads the executables and scripts of `native/`, which ship with the agent. Each is read on first use. */
import { existsSync, readFileSync } from 'node:fs';
import { fileURLToPath } from 'node:url';

export type NativeProgram =
  'pause' | 'start' | 'log-writer' | 'relay' | 'mounter' | 'cni' | 'unpacker' | 'extents' | 'holder' | 'guard';

/** In the bundle the folder is beside the code; in a checkout it is beside `src/` and `dist/`. */
const FOLDERS = ['../../native/', '../../../native/'].map((path) => new URL(path, import.meta.url));
/** Docker and Node.js have different names for one architecture. */
const ARCHITECTURES = new Map([
  ['amd64', 'amd64'],
  ['x64', 'amd64'],
  ['arm64', 'arm64'],
]);

const placeOf = (path: string) => new URL(path, FOLDERS.find((folder) => existsSync(folder)) ?? FOLDERS[0]);
const read = (path: string): Buffer => readFileSync(placeOf(path));

/** The executable for an architecture; undefined for an architecture that skein is not built for. */
export function nativeProgram(name: NativeProgram, architecture: string): Buffer | undefined {
  const folder = ARCHITECTURES.get(architecture);
  return folder === undefined ? undefined : read(`bin/${folder}/${name}`);
}

/** The file of a Node.js addon; undefined for an architecture that skein is not built for. */
export function nativeAddonPath(name: 'trim' | 'syscalls', architecture: string): string | undefined {
  const folder = ARCHITECTURES.get(architecture);
  return folder === undefined ? undefined : fileURLToPath(placeOf(`bin/${folder}/${name}.node`));
}

/** What scripts/fetch-buildah has made; undefined if it has not run before this program was built. */
export function buildahArchivePath(architecture: string): string | undefined {
  const path = fileURLToPath(placeOf(`buildah/${ARCHITECTURES.get(architecture)}.tar.gz`));
  return existsSync(path) ? path : undefined;
}

const scripts = new Map<string, string>();

/** The text of a script. */
export function nativeScript(path: `shell/${string}.sh` | `lua/${string}.lua`): string {
  const text = scripts.get(path) ?? read(path).toString();
  scripts.set(path, text);
  return text;
}
