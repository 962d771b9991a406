/** `skein conflicts`: what merges after splits overrode, with both values. */
import { Option, type Command } from 'commander';
import { parseDuration } from '../../api/duration.js';
import { CONFLICTS_PATH, type ListedConflict, type ListedValue } from '../../api/skein/conflicts.js';
import { stringifyJson } from '../../base/json.js';
import { pathOf } from '../../client/http-client.js';
import { rfc3339 } from '../../base/clock.js';
import { addConnectionOptions, connect, type ConnectionFlags } from '../connection.js';
import type { CliContext } from '../context.js';
import { UsageError } from '../failure.js';
import { columns } from '../printers/columns.js';
import { jsonText } from '../printers/documents.js';
import { ServedResources } from '../resources.js';
import { readNote, removeNote, restoreObjects } from '../set-aside.js';
import { parseTargets, resolveTargets, type TargetWords } from '../targets.js';

interface Conflicts {
  readonly items: readonly ListedConflict[];
}

interface Flags extends ConnectionFlags {
  readonly namespace?: string;
  readonly since?: string;
  readonly setAside?: boolean;
  readonly restore?: boolean;
  readonly dismiss?: boolean;
  readonly output?: 'json' | 'wide';
}

export function configure(command: Command, context: CliContext): void {
  addConnectionOptions(command)
    .description(
      'Show merge conflicts from network partitions, with both values: `skein conflicts`, `skein conflicts deploy/web`.',
    )
    .argument('[type-and-name...]', 'Objects: deploy, deploy/web, or deploy web (default: all)')
    .option('-n, --namespace <name>', 'Namespace (default: from the kubeconfig if objects are named, otherwise all)')
    .option('--since <duration>', 'Only conflicts newer than this, such as 2h')
    .addOption(
      new Option(
        '-o, --output <format>',
        'Output format: wide adds writer, partition and time; json has the full values',
      ).choices(['wide', 'json']),
    )
    .option('--set-aside', 'Only the objects that were set aside when a peer returned after a long partition')
    .addOption(new Option('--restore', 'Create the objects that were set aside again').conflicts(['output', 'dismiss']))
    .addOption(new Option('--dismiss', 'Stop reporting the objects that were set aside').conflicts('output'))
    .action(async (args: string[], flags: Flags) => {
      if (flags.restore || flags.dismiss) return settle(args, flags, context);
      const answer = await (flags.setAside ? askSetAside : ask)(args, flags, context);
      const { items } = answer;
      context.stdout.write(flags.output === 'json' ? jsonText({ items }) : text(answer, flags.output === 'wide'));
    });
}

const selectsAll = (args: readonly string[], { namespace, since }: Flags) =>
  args.length === 0 && namespace === undefined && since === undefined;

/** The note is read first, so that the list has every object that it counts. */
async function askSetAside(args: readonly string[], flags: Flags, context: CliContext) {
  const { client } = await connect(flags, context);
  const note = await readNote(client);
  const listed = await ask(args, flags, context);
  const items = listed.items.filter(({ setAside }) => note && setAside === note.metadata.uid);
  const counted = Number(note?.data?.['objects']);
  if (selectsAll(args, flags) && items.length < counted)
    context.stderr.write(
      `Warning: the cluster has only ${items.length} of the ${counted} objects that were set aside\n`,
    );
  return { client, note, items };
}

async function settle(args: readonly string[], flags: Flags, context: CliContext): Promise<void> {
  const isAll = selectsAll(args, flags);
  if (flags.dismiss && !isAll) throw new UsageError('--dismiss applies to all objects that were set aside');
  const { client, note, items } = await askSetAside(args, flags, context);
  if (!note || (!isAll && items.length === 0)) {
    context.stdout.write(`No ${isAll ? '' : 'such '}objects are set aside.\n`);
    return;
  }
  const existing = flags.restore ? await restoreObjects(client, items, context) : 0;
  if (!isAll || existing > 0) {
    context.stdout.write('When you have all that you need, run `skein conflicts --dismiss`.\n');
    return;
  }
  await removeNote(client, note);
  context.stdout.write('No objects are set aside any more.\n');
}

async function ask(args: readonly string[], flags: Flags, context: CliContext): Promise<Conflicts> {
  const words = args.length > 0 ? parseTargets(args) : undefined;
  const ms = flags.since === undefined ? undefined : parseDuration(flags.since);
  if (flags.since !== undefined && ms === undefined)
    throw new UsageError(`"${flags.since}" is not a duration such as 2h`);
  const query = ms === undefined ? {} : { since: rfc3339(context.clock.nowMs() - ms) };
  const { client, namespace } = await connect(flags, context);
  if (!words) {
    const all = flags.namespace === undefined ? query : { ...query, namespace: flags.namespace };
    return client.connection.json<Conflicts>({ path: CONFLICTS_PATH, query: all });
  }
  const paths = pathsOf(words, await ServedResources.discover(client.connection), flags.namespace ?? namespace);
  const answers = await Promise.all(
    paths.map((path) => client.connection.json<Conflicts>({ path: CONFLICTS_PATH + path, query })),
  );
  return { items: answers.flatMap(({ items }) => items).toSorted((a, b) => (a.merged < b.merged ? 1 : -1)) };
}

const pathsOf = (words: TargetWords, served: ServedResources, namespace: string): string[] =>
  resolveTargets(words, served).flatMap(({ resource, names }) =>
    names.length === 0 ? [pathOf(resource, namespace)] : names.map((name) => pathOf(resource, namespace, name)),
  );

const MAX_VALUE = 40;

function valueText({ value }: ListedValue, wide: boolean): string {
  if (value === undefined) return '<none>';
  const json = stringifyJson(value);
  return wide || json.length <= MAX_VALUE ? json : `${json.slice(0, MAX_VALUE - 1)}…`;
}

const originText = ({ by, time, part }: ListedValue) =>
  `${by ?? '-'} ${time ?? '-'} ${part.length > 0 ? part.join(',') : '-'}`;

function text({ items }: Conflicts, wide: boolean): string {
  if (items.length === 0) return 'No merge conflicts found.\n';
  const head = [
    'NAMESPACE',
    'KIND/NAME',
    'FIELD',
    'KEPT',
    'DROPPED',
    ...(wide ? ['KEPT-BY', 'DROPPED-BY'] : []),
    'WHEN',
  ];
  const rows = items.map(({ group, resource, kind, namespace, name, field, kept, dropped, merged }) => [
    namespace || '<none>',
    `${kind.toLowerCase() || resource}${group ? `.${group}` : ''}/${name}`,
    // What has no path is the object itself.
    field || '<object>',
    valueText(kept, wide),
    dropped.map((value) => valueText(value, wide)).join(' '),
    ...(wide ? [originText(kept), dropped.map(originText).join('; ')] : []),
    merged,
  ]);
  return columns([head, ...rows]);
}
