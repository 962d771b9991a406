/** The flags of `skein run` that add to the service, as an override file would. */
import { posix } from 'node:path';
import type { Place } from '../../compose/problems.js';
import { longForms } from '../../compose/read/long-forms.js';
import type { Project } from '../../compose/read/project.js';
import { Sources } from '../../compose/read/sources.js';
import { child, itemsOf, mappingAt, textAt, withEntries, type Tree } from '../../compose/read/tree.js';
import type { CliContext } from '../context.js';
import { printable } from '../printers/printable.js';
import { diskFiles, projectPath } from './project.js';

export interface RunExtras {
  readonly volume?: string[];
  readonly volumes?: string[];
  readonly label?: string[];
  readonly capAdd?: string[];
  readonly capDrop?: string[];
  readonly envFromFile?: string[];
}

const at: Place = { file: 'the command line', line: 0 };

export function extrasOf(flags: RunExtras, { lookup }: Project, { homeDir, stderr }: CliContext): Tree | undefined {
  const warn = (_: Place, text: string) => void stderr.write(`Warning: ${printable(text)}\n`);
  const directory = projectPath(process.cwd());
  const sources = new Sources(diskFiles, directory, warn);
  const files = (flags.envFromFile ?? []).map((path) => ({ path: posix.resolve(directory, projectPath(path)) }));
  const lists = Object.entries({
    volumes: [...(flags.volume ?? []), ...(flags.volumes ?? [])],
    labels: flags.label ?? [],
    cap_add: flags.capAdd ?? [],
    cap_drop: flags.capDrop ?? [],
    environment: Array.from(sources.variables(files, lookup), ([name, value]) => `${name}=${value}`),
  }).flatMap(([key, texts]) =>
    texts.length > 0 ? [[key, { at, value: texts.map((value) => ({ at, value })) }] as const] : [],
  );
  const within = (key: string, tree: Tree) => withEntries(mappingAt(at, {}), [[key, tree]]);
  const file = within('services', within('run', withEntries(mappingAt(at, {}), lists)));
  const origin = { directory, homeDir: projectPath(homeDir), warn, budget: sources.budget };
  const service = child(child(longForms(file, origin), 'services'), 'run');
  for (const mount of itemsOf(child(service, 'volumes'), 'volumes')) {
    if (textAt(mount, 'type') === 'bind' && textAt(mount, 'read_only') !== 'true')
      warn(
        at,
        `what is written to ${textAt(mount, 'target')} stays in the cluster; fetch it with skein cp, or write it to standard output`,
      );
  }
  return service;
}
