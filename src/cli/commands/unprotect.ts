/** `skein unprotect`: ends the protection of a namespace. It keeps running where it is. */
import type { Command } from 'commander';
import { pollUntil } from '../../base/poll.js';
import type { Stored } from '../../api/object.js';
import { isNotFound } from '../../api/errors.js';
import { PROTECTION_FINALIZER, PROTECTIONS, type Protection } from '../../api/federation/protection.js';
import type { Client } from '../../client/client.js';
import { addConnectionOptions, connect, type ConnectionFlags } from '../connection.js';
import type { CliContext } from '../context.js';
import { CliError } from '../failure.js';
import { durationOf, findProtection, POLL_MS, requireProtection } from '../protections.js';

interface Flags extends ConnectionFlags {
  readonly force?: boolean;
  readonly timeout: string;
}

export function configure(command: Command, context: CliContext): void {
  addConnectionOptions(command)
    .description(
      'End the protection of a namespace. Run it in the home: the namespace stays there, and the standby drops its copy.',
    )
    .argument('<namespace>', 'The namespace')
    .option(
      '--force',
      'Do not wait for the other cluster; only if it is gone for good, or it may start the namespace too',
    )
    .option('--timeout <duration>', 'How long to wait for the other cluster', '1m')
    .action((namespace: string, flags: Flags) => unprotect(namespace, flags, context));
}

export async function endProtection(client: Client, protection: Stored<Protection>, force: boolean): Promise<void> {
  const { metadata, spec, status } = protection;
  const { name: namespace } = metadata;
  if (status?.role === 'Standby' && !force) {
    throw new CliError(
      `this cluster is the standby: run the command in cluster ${spec.peer}, or add --force to drop the copy here`,
    );
  }
  if (force && status?.role === 'Home' && status.phase !== 'Active') {
    throw new CliError(
      `the namespace is moving, and its objects would be left behind: run "skein move ${namespace} --abort" first`,
    );
  }
  await client.delete(PROTECTIONS, '', namespace);
  if (force) {
    const finalizers = (metadata.finalizers ?? []).filter((one) => one !== PROTECTION_FINALIZER);
    await client.patch(PROTECTIONS, '', namespace, 'merge', { metadata: { finalizers } }).catch((error: unknown) => {
      if (!isNotFound(error)) throw error;
    });
  }
}

async function unprotect(namespace: string, flags: Flags, context: CliContext): Promise<void> {
  const timeoutMs = durationOf('--timeout', flags.timeout);
  const { client } = await connect(flags, context);
  const protection = await requireProtection(client, namespace);
  const { metadata, spec, status } = protection;
  await endProtection(client, protection, flags.force === true);
  const isGone = async () => (await findProtection(client, namespace))?.metadata.uid !== metadata.uid;
  if (!(await pollUntil(context.clock, POLL_MS, timeoutMs, isGone))) {
    throw new CliError(
      `cluster ${spec.peer} has not dropped its copy yet; the protection ends when it has, or with --force`,
    );
  }
  context.stdout.write(`protection "${namespace}" deleted\n`);
  if (flags.force && status?.role === 'Home')
    context.stderr.write(
      `If cluster ${spec.peer} returns, run "skein unprotect ${namespace} --force" there too. It may start the namespace if it cannot learn that the protection has ended.\n`,
    );
}
