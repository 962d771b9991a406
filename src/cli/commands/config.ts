/** `skein config`: checks a Compose project, and prints it as one file. It needs no cluster. */
import { chmodSync, statSync, writeFileSync } from 'node:fs';
import { Option, type Command } from 'commander';
import { stringify } from 'yaml';
import type { Project } from '../../compose/read/project.js';
import { imageOf, resolvedFile, withDependencies } from '../../compose/read/resolved.js';
import { child, entriesOf, itemsOf, textOf } from '../../compose/read/tree.js';
import { translate } from '../../compose/translate/translate.js';
import { Warnings } from '../../compose/warnings.js';
import { addProjectOptions, type ProjectFlags } from '../compose/project-flags.js';
import { diskFiles, explained, namespaceOf, printWarnings, projectWith } from '../compose/project.js';
import { addConnectionOptions } from '../connection.js';
import type { CliContext } from '../context.js';
import { printable } from '../printers/printable.js';

const LISTS = {
  services: (_: Project, keys: readonly string[]) => keys,
  volumes: ({ model }: Project) => [...entriesOf(child(model, 'volumes'), 'volumes').keys()],
  networks({ model }: Project, keys: readonly string[]) {
    return keys.flatMap((key) => {
      const service = child(child(model, 'services'), key);
      const own = [...entriesOf(child(service, 'networks'), 'networks').keys()];
      return own.length > 0 || child(service, 'network_mode') ? own : ['default'];
    });
  },
  images: (project: Project, keys: readonly string[]) =>
    keys.map((key) => imageOf(project, key, child(child(project.model, 'services'), key))),
  profiles: ({ model, disabled }: Project) =>
    [...entriesOf(child(model, 'services'), 'services').values(), ...disabled.values()]
      .flatMap((service) => itemsOf(child(service, 'profiles'), 'profiles').map((one) => textOf(one, 'a profile')))
      .sort(),
};
const LIST_NAMES = Object.keys(LISTS) as (keyof typeof LISTS)[];

interface Flags extends ProjectFlags, Partial<Record<keyof typeof LISTS, true>> {
  readonly quiet?: true;
  readonly format: 'yaml' | 'json';
  readonly output?: string;
  readonly consistency: boolean;
}

export function configure(command: Command, context: CliContext): void {
  addProjectOptions(command)
    .description('Check a Compose project, and print it as one file with its variables filled in. No cluster is asked.')
    .argument('[services...]', 'Only these services, and those that they depend on')
    .option('-q, --quiet', 'Only check it')
    .addOption(new Option('--format <format>', 'Output format').choices(['yaml', 'json']).default('yaml'))
    .option('-o, --output <file>', 'Write to this file')
    .option('--no-consistency', 'Do not check that skein can deploy it');
  for (const name of LIST_NAMES) command.option(`--${name}`, `Print only the names of its ${name}`);
  addConnectionOptions(command).action((services: string[], flags: Flags) => config(services, flags, context));
}

/** The text has the project's passwords, and a file that exists would keep its mode. */
function writePrivately(file: string, text: string): void {
  if (statSync(file, { throwIfNoEntry: false })?.isFile()) chmodSync(file, 0o600);
  writeFileSync(file, text, { mode: 0o600 });
}

function config(services: readonly string[], flags: Flags, context: CliContext): void {
  const warnings = new Warnings();
  const project = projectWith(services, flags, context, warnings.add);
  printWarnings(warnings, context);
  const isEmpty = entriesOf(child(project.model, 'services'), 'services').size === 0 && project.disabled.size > 0;
  // `up` prints the warnings of the translation, since most of them depend on the cluster.
  if (flags.consistency && !isEmpty)
    explained(() => translate(project, diskFiles, { namespace: namespaceOf(flags, project.name) }, () => undefined));
  if (flags.quiet) return;
  const text = explained(() => {
    const keys = withDependencies(project, services);
    const list = LIST_NAMES.find((name) => flags[name]);
    if (list) return Array.from(new Set(LISTS[list](project, keys)), (name) => `${printable(name)}\n`).join('');
    const file = resolvedFile(project, keys);
    return flags.format === 'json'
      ? `${JSON.stringify(file, undefined, 2)}\n`
      : stringify(file, { lineWidth: 0, version: '1.1' });
  });
  const { output } = flags;
  if (output) explained(() => writePrivately(output, text));
  else context.stdout.write(text);
}
