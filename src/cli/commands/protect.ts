/** `skein protect`: keeps a namespace ready to run in a linked cluster, or changes the settings of its protection. */
import { Option, type Command } from 'commander';
import { pollUntil } from '../../base/poll.js';
import { isNotFound } from '../../api/errors.js';
import {
  conditionOf,
  PROTECTION_FINALIZER,
  PROTECTIONS,
  STANDBY_READY,
  type Protection,
  type ProtectionSpec,
} from '../../api/federation/protection.js';
import { controllerOf, type KubeObject, type Stored } from '../../api/object.js';
import { apiVersionOf, NAMESPACES, PERSISTENTVOLUMECLAIMS } from '../../api/resource.js';
import type { Client } from '../../client/client.js';
import { addConnectionOptions, connect, type ConnectionFlags } from '../connection.js';
import type { CliContext } from '../context.js';
import { CliError, UsageError } from '../failure.js';
import { durationOf, findProtection, POLL_MS, requireProtection } from '../protections.js';

interface Flags extends ConnectionFlags {
  readonly standby?: string;
  readonly exclusive?: boolean;
  readonly available?: boolean;
  readonly witness?: string;
  readonly replicas?: string[];
  readonly storageClass?: string[];
  readonly host?: string[];
  readonly emptyClaim?: string[];
  readonly maxDataAge?: string;
  readonly acceptCrd?: string[];
}

/** How long the controller's first verdict is awaited. */
const VERDICT_MS = 60_000;
/** How long a link or a grant that was made just now may take to reach the controller. */
const SETTLE_MS = 2_000;

const repeated = (value: string, before: string[] = []) => [...before, value];

export function configure(command: Command, context: CliContext): void {
  addConnectionOptions(command)
    .description('Keep a namespace ready to run in a linked cluster, with its volumes. Run it again to add settings.')
    .argument('<namespace>', 'The namespace')
    .option('--standby <link>', 'The link to the cluster that takes over')
    .option('--exclusive', 'Never run in both clusters; fails over by itself only with --witness')
    .addOption(
      new Option(
        '--available',
        'Fail over without a witness: in a network cut, both clusters write to the volumes',
      ).conflicts('exclusive'),
    )
    .option('--witness <link>', 'The link to a third site, a witness or a cluster, that keeps the lease')
    .option('--replicas <workload=n>', 'Replicas in the standby, such as deployment/web=1 (repeatable)', repeated)
    .option('--storage-class <from=to>', 'Another storage class in the standby (repeatable)', repeated)
    .option('--host <from=to>', 'Another host name in the standby (repeatable)', repeated)
    .option('--empty-claim <name>', 'A claim that may start empty in the other cluster (repeatable)', repeated)
    .option('--max-data-age <duration>', 'An older copy takes over only on command (default: 5m)')
    .option(
      '--accept-crd <name>',
      'In the standby: accept this CustomResourceDefinition and its objects (repeatable)',
      repeated,
    )
    .action((namespace: string, flags: Flags) => protect(namespace, flags, context));
}

function pairsOf(flag: string, texts: readonly string[] = []): [string, string][] {
  return texts.map((text) => {
    const [key, value, ...more] = text.split('=');
    if (!key || !value || more.length > 0)
      throw new UsageError(`${flag} takes two values joined by "=", not "${text}"`);
    return [key, value];
  });
}

function replicasOf(texts: readonly string[] | undefined): [string, number][] {
  return pairsOf('--replicas', texts).map(([workload, count]) => {
    if (/^(deployment|statefulset)\/[^/]+$/.test(workload) && /^\d{1,9}$/.test(count)) return [workload, Number(count)];
    throw new UsageError(`--replicas takes deployment/NAME=N or statefulset/NAME=N, not "${workload}=${count}"`);
  });
}

const filled = <T>(entries: readonly (readonly [string, T | undefined])[]) => {
  const present = entries.filter(([, value]) => value !== undefined);
  return present.length > 0 ? Object.fromEntries(present) : undefined;
};
const joined = (before: readonly string[] = [], more?: readonly string[]) => more && [...new Set([...before, ...more])];

/** The settings that the original passes on to the standby, as a merge patch. */
function settingsOf(flags: Flags, before?: ProtectionSpec): object | undefined {
  const overrides = filled<object>([
    ['replicas', filled(replicasOf(flags.replicas))],
    ['storageClasses', filled(pairsOf('--storage-class', flags.storageClass))],
    ['hosts', filled(pairsOf('--host', flags.host))],
  ]);
  const maxDataAgeMs = flags.maxDataAge === undefined ? undefined : durationOf('--max-data-age', flags.maxDataAge);
  return filled<unknown>([
    ['overrides', overrides],
    ['emptyClaims', joined(before?.emptyClaims, flags.emptyClaim)],
    ['maxDataAgeSeconds', maxDataAgeMs && Math.round(maxDataAgeMs / 1000)],
    ['volumesMayDiverge', flags.available],
  ]);
}

async function protect(namespace: string, flags: Flags, context: CliContext): Promise<void> {
  if (flags.witness !== undefined && !flags.exclusive) throw new UsageError('--witness needs --exclusive');
  const { client } = await connect(flags, context);
  const present = await findProtection(client, namespace);
  if (present) await change(client, present, flags);
  else await create(client, namespace, flags, context);
  context.stdout.write(
    `protection "${namespace}" ${present ? 'configured' : 'created; "skein status" shows when the standby is ready'}\n`,
  );
}

async function change(client: Client, { metadata, spec }: Stored<Protection>, flags: Flags): Promise<void> {
  const { name, deletionTimestamp } = metadata;
  const { standby = spec.peer, witness = spec.witness, exclusive, available } = flags;
  const mode = exclusive ? 'Exclusive' : available ? 'Available' : spec.mode;
  if (deletionTimestamp) throw new CliError(`the protection of "${name}" is being ended`);
  if (standby !== spec.peer || witness !== spec.witness || mode !== spec.mode) {
    throw new CliError(`the standby, mode and witness cannot be changed: run "skein unprotect ${name}" first`);
  }
  const settings = settingsOf(flags, spec);
  if (settings && spec.copyOf) throw new CliError(`these settings come from cluster ${spec.peer}: change them there`);
  const acceptedKinds = joined(spec.acceptedKinds, flags.acceptCrd);
  await client.patch(PROTECTIONS, '', name, 'merge', { spec: { ...settings, acceptedKinds } });
}

async function refuseClaims(client: Client, namespace: string, { emptyClaim = [] }: Flags): Promise<void> {
  const { items } = await client.list(PERSISTENTVOLUMECLAIMS, { namespace });
  const claim = items.find((one) => !emptyClaim.includes(one.metadata.name) && controllerOf(one)?.kind !== 'Pod');
  if (!claim) return;
  throw new CliError(
    `namespace "${namespace}" has the claim ${claim.metadata.name}, so choose a mode: --exclusive never runs it in both ` +
      'clusters. --available does in a network cut, and then keeps the writes of one',
  );
}

async function create(client: Client, namespace: string, flags: Flags, context: CliContext): Promise<void> {
  const { standby, witness, exclusive, acceptCrd } = flags;
  if (standby === undefined)
    throw new UsageError(`namespace "${namespace}" is not protected yet: name a link with --standby`);
  const spec = {
    peer: standby,
    mode: exclusive ? 'Exclusive' : 'Available',
    witness,
    acceptedKinds: acceptCrd,
    ...settingsOf(flags),
  };
  await client.get(NAMESPACES, '', namespace);
  if (!exclusive && !flags.available) await refuseClaims(client, namespace, flags);
  const isServed = () => client.list(PROTECTIONS).then(Boolean, (error: unknown) => !isNotFound(error));
  await pollUntil(context.clock, POLL_MS, SETTLE_MS, isServed);
  const metadata = { name: namespace, finalizers: [PROTECTION_FINALIZER] };
  await client
    .create<KubeObject>(PROTECTIONS, { apiVersion: apiVersionOf(PROTECTIONS), kind: PROTECTIONS.kind, metadata, spec })
    .catch((error: unknown) => {
      throw isNotFound(error)
        ? new CliError('this cluster has no links: see "skein link --help"', 1, { cause: error })
        : error;
    });
  const verdict = async () => conditionOf(await requireProtection(client, namespace), STANDBY_READY);
  await pollUntil(context.clock, POLL_MS, VERDICT_MS, async () => (await verdict()) !== undefined);
  await pollUntil(context.clock, POLL_MS, SETTLE_MS, async () => (await verdict())?.reason !== 'Invalid');
  const { reason, message = '' } = (await verdict()) ?? {};
  if (reason === 'Invalid') {
    await client.delete(PROTECTIONS, '', namespace);
    await pollUntil(context.clock, POLL_MS, VERDICT_MS, async () => !(await findProtection(client, namespace)));
    throw new CliError(message);
  }
  if (exclusive && witness === undefined)
    context.stderr.write('Warning: without --witness the namespace moves only on command\n');
}
