// Which files a file depends on: those that it imports or names, and whatever these import or name in turn. It reads text and runs
// nothing. A folder, a pattern or a computed path stands for every file that begins like it, so a doubt adds a dependency.
import { existsSync, readFileSync } from 'node:fs';
import { dirname, join } from 'node:path';

/** What the release is built from. */
export const BUILD =
  /^((src|native|config|packaging|scripts\/release\.d)\/|scripts\/(release|build-ui\.mjs)$|(package|tsconfig)[^/]*\.json$)/;
export const isSource = (file) => /^src\/.*\.tsx?$/.test(file);

/** These name everything, and what they start does not depend on them. */
const DRIVER = /^(scripts\/(release-check|release-search|setup|test|test\.d\/.*)|test\/(select\.mjs|selection\.cjs))$/;
const IS_CODE = /\.([cm]?js|tsx?|sh)$|\/[^./]+$/;
const COMMENT_LINE = /^\s*(# |\/\/|\/\*|\* )/;
const TYPE_IMPORT = /^(?:import|export) type [^;=]*? from '[^']+';/gm;
/** The end of a host name, as in `shop.test/`, is not a folder. */
const PATH_FROM_ROOT = /(?<!\w\.)\b(?:test|scripts|docs|src|config|packaging|native)\/[\w./-]*/g;
const RELATIVE_PATH = /(?<=['"`])\.\.?\/[\w./-]*|(?<=new URL\(['`])[\w.][\w./-]*/g;
/** Other paths in `src` are those of users. */
const MODULE_PATH = /(?<=(?:from |import |import\(|new URL\(\s*)['`])\.\.?\/[\w./-]*/g;
/** Code that starts or reads a build, which no import shows. */
const NAMES_BUILD =
  /\bdist\/(release|cli)\b|\bbundle\/|\bscripts\/(release|skein|start|demo)(?![\w.-])|'pack'|npm pack|\$release\b/;

export const pathsIn = (text) => text.match(PATH_FROM_ROOT) ?? [];
export const namesBuild = (text) => NAMES_BUILD.test(text);

export class Graph {
  #known;
  #texts = new Map();
  #edges = new Map();
  #importers;

  /** `files` are named from the root of the checkout, which is the current directory. */
  constructor(files) {
    this.files = files;
    this.#known = new Set(files);
  }

  /** A file's code, without comment lines and imports of types. */
  textOf(file) {
    if (!this.#texts.has(file)) {
      const lines = IS_CODE.test(file) && existsSync(file) ? readFileSync(file, 'utf8').split('\n') : [];
      const text = lines.filter((line) => !COMMENT_LINE.test(line)).join('\n');
      this.#texts.set(file, text.replaceAll(TYPE_IMPORT, ''));
    }
    return this.#texts.get(file);
  }

  resolve(path) {
    const exact = [path, path.replace(/\.js$/, '.ts'), path.replace(/\.js$/, '.tsx')].find((name) =>
      this.#known.has(name),
    );
    return exact ? [exact] : this.files.filter((file) => file.startsWith(path));
  }

  #pathsNamedBy(file) {
    const text = this.textOf(file);
    const beside = (pattern) => (text.match(pattern) ?? []).map((path) => join(dirname(file), path));
    // A module that names a folder above itself looks for the program's root.
    if (file.startsWith('src/')) return beside(MODULE_PATH).filter((path) => !file.startsWith(path));
    if (DRIVER.test(file)) return beside(MODULE_PATH).filter((path) => /\.[cm]js$/.test(path));
    if (BUILD.test(file)) return [];
    return [
      ...pathsIn(text),
      ...beside(RELATIVE_PATH),
      ...(/import\.meta\.dirname|__dirname/.test(text) ? [`${dirname(file)}/`] : []),
      // A browser runs the dashboard.
      ...(text.includes("'playwright-core'") ? ['src/ui/'] : []),
      // The parts of the script NAME are in NAME.d.
      `${file}.d/`,
    ];
  }

  edgesOf(file) {
    if (!this.#edges.has(file))
      this.#edges.set(
        file,
        [...new Set(this.#pathsNamedBy(file))].flatMap((path) => this.resolve(path)),
      );
    return this.#edges.get(file);
  }

  /** The roots and all that they depend on. */
  reach(roots) {
    const reached = new Set(roots);
    for (const file of reached) for (const next of this.edgesOf(file)) reached.add(next);
    return reached;
  }

  /** Whether one of these files starts a build of the program, and so may run any of its source. */
  runsBuild(files) {
    return [...files].some((file) => !BUILD.test(file) && !DRIVER.test(file) && namesBuild(this.textOf(file)));
  }

  /** The files of `src` that import one. */
  importersOf(file) {
    if (!this.#importers) {
      this.#importers = new Map();
      for (const one of this.files.filter(isSource))
        for (const next of this.edgesOf(one)) this.#importers.set(next, [...(this.#importers.get(next) ?? []), one]);
    }
    return this.#importers.get(file) ?? [];
  }
}
