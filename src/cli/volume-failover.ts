/** `skein volume failover`: lets a copy take over although it lacks writes, after naming them. */
import type { Command } from 'commander';
import { isForbidden } from '../api/errors.js';
import { LEASES, NODES, PERSISTENTVOLUMECLAIMS, PERSISTENTVOLUMES } from '../api/resource.js';
import { boundVolumeOf, COPIED } from '../api/storage/claims.js';
import { copyStateOf, lastHolderOf, ownerLeaseOf } from '../api/storage/current-copies.js';
import { failoverByClaim, lostWriterOf } from '../api/storage/failovers.js';
import { claimOf, failoverPatch, failoverText, pendingFailovers } from '../api/storage/pending-failovers.js';
import type { PendingFailover } from '../api/storage/pending-failovers.js';
import { isReady } from '../api/readiness.js';
import type { Client } from '../client/client.js';
import { unless } from '../compose/deploy/project-client.js';
import { addConnectionOptions, connect, type ConnectionFlags } from './connection.js';
import type { CliContext } from './context.js';
import { CliError, UsageError } from './failure.js';
import { waitFor } from './leaving/waiting.js';
import { printable } from './printers/printable.js';
import { confirm } from './service.js';

interface Flags extends ConnectionFlags {
  readonly namespace?: string;
  readonly yes?: boolean;
}

const LEASE_NAMESPACE = 'kube-system';
/** Several times as long as a Lease takes to run out. */
const TAKEOVER_MS = 120_000;

export function configureFailover(command: Command, context: CliContext): void {
  addConnectionOptions(command.description('Continue from a copy, without the last writes of a lost machine'))
    .argument('<claim>', 'CLAIM or NAMESPACE/CLAIM; the other claims of its pod fail over with it')
    .option('-n, --namespace <name>', 'Namespace of the claim')
    .option('-y, --yes', 'Do not ask for confirmation')
    .action(async (target: string, flags: Flags) => {
      if (!/^(?:[a-z0-9-]+\/)?[a-z0-9][a-z0-9.-]*$/.test(target))
        throw new UsageError(`"${printable(target)}" is neither CLAIM nor NAMESPACE/CLAIM`);
      const { client, namespace: usual } = await connect(flags, context);
      const [name = '', namespace = flags.namespace ?? usual] = target.split('/').reverse();
      await failOver(client, { namespace, name }, flags, context);
    });
}

type Claim = { readonly namespace: string; readonly name: string };

export async function failOver(client: Client, claim: Claim, flags: Flags, context: CliContext): Promise<void> {
  const pending = await pendingFor(client, claim).catch(unless(isForbidden));
  if (!pending) return askByClaim(client, claim, flags, context);
  const { record, writer, volumes } = pending;
  if (pending.isUnfenced)
    throw new CliError(
      `with two peers and no witness, node ${writer} goes on writing if it is only cut off. Make sure that it is off, and run \`skein peer remove --force ${writer}\``,
    );
  for (const line of failoverText(pending)) context.stderr.write(`${printable(line)}\n`);
  await confirm('Fail over and lose those writes?', flags, context);
  await client.patch(LEASES, LEASE_NAMESPACE, record.metadata.name, 'merge', failoverPatch(pending));
  let taker = writer;
  const left = await waitFor(context, TAKEOVER_MS, async () => {
    const lease = await client.get(LEASES, LEASE_NAMESPACE, record.metadata.name);
    taker = lastHolderOf(lease) ?? writer;
    if (taker !== writer) return [];
    if (lease.spec?.renewTime !== record.spec?.renewTime && !pending.isWiped)
      throw new CliError(`node ${writer} is back and keeps its writes, so nothing failed over`);
    return [`node ${writer} to be fenced and the copy to take over`];
  });
  if (left !== undefined)
    throw new CliError(`no copy has taken over yet. One still may, until node ${writer} is back. See \`skein status\``);
  context.stdout.write(`${printable(volumes.map(claimOf).join(', '))} failed over to node ${printable(taker)}\n`);
}

/** For a project's user, who sees only the claim. The node with the copy does the rest. */
async function askByClaim(client: Client, { namespace, name }: Claim, flags: Flags, context: CliContext) {
  const read = () => client.get(PERSISTENTVOLUMECLAIMS, namespace, name);
  const asked = failoverByClaim(await read());
  if (!asked)
    throw new CliError(
      `claim ${namespace}/${name} does not wait for a failover that you may ask for, so nothing was changed. A cluster administrator's \`skein status\` says more`,
    );
  for (const line of asked.text) context.stderr.write(`${printable(line)}\n`);
  await confirm('Fail over and lose those writes?', flags, context);
  let claim = await client.patch(PERSISTENTVOLUMECLAIMS, namespace, name, 'merge', asked.patch);
  const left = await waitFor(context, TAKEOVER_MS, async () => {
    claim = await read();
    return lostWriterOf(claim) ? ['the writer to be fenced and the copy to take over'] : [];
  });
  if (left !== undefined) throw new CliError('no copy has taken over yet. One still may, until the writer is back');
  const now = claim.status?.conditions?.find(({ type }) => type === COPIED)?.message;
  context.stdout.write(`${printable(`${namespace}/${name} is now ${now}`)}\n`);
}

async function pendingFor(client: Client, { namespace, name }: Claim): Promise<PendingFailover> {
  const claim = await client.get(PERSISTENTVOLUMECLAIMS, namespace, name);
  const leases = (await client.list(LEASES, { namespace: LEASE_NAMESPACE })).items;
  const volumes = (await client.list(PERSISTENTVOLUMES)).items;
  const nodes = (await client.list(NODES)).items;
  const volume = boundVolumeOf(claim, (wanted) => volumes.find(({ metadata }) => metadata.name === wanted));
  const pending = pendingFailovers({ leases, volumes, nodes }).find((one) => volume && one.volumes.includes(volume));
  if (pending) return pending;
  const isUp = (node: string) => nodes.some((one) => one.metadata.name === node && isReady(one));
  const leaseNamed = new Map(leases.map((lease) => [lease.metadata.name, lease]));
  const state = volume && copyStateOf(volume, ownerLeaseOf(volume.metadata.name, leaseNamed), isUp);
  const refuse = (why: string) => new CliError(`claim ${namespace}/${name} ${why}, so nothing was changed`);
  if (!state?.isReplicated) throw refuse('has no replicated volume');
  if (isUp(state.writer) && state.isWriterSound)
    throw refuse(`is on node ${state.writer}, which is ready. A drain moves it without loss; it needs no failover`);
  if (!state.isHeld && state.current.length > 0) throw refuse('has a copy with every write, and needs no failover');
  throw refuse(`has no ready copy that could take over from node ${state.writer}`);
}
