/** `skein kill`: stops Compose services at once, or sends their processes a signal. */
import type { Command } from 'commander';
import { signalNumberOf } from '../../api/skein/docker-annotations.js';
import { EXEC_SIGNAL } from '../../api/skein/exec-as.js';
import { stop } from '../../compose/deploy/commands/lifecycle.js';
import { statusesOf } from '../../compose/deploy/operation/progress.js';
import { objectName } from '../../compose/translate/names.js';
import { containerNamesOf, inOrder, isOneOff, type DeployedProject } from '../compose/operations/deployed.js';
import { acceptOption, addProjectOptions, ignoreFlags, type ProjectFlags } from '../compose/project-flags.js';
import { lifecycleAction } from '../compose/session.js';
import { addConnectionOptions } from '../connection.js';
import type { CliContext } from '../context.js';
import { CliError, UsageError } from '../failure.js';
import { printable } from '../printers/printable.js';
import { runRemote } from '../remote-command.js';

type Flags = ProjectFlags & { readonly signal: string };

const SIGKILL = 9;

export function configure(command: Command, context: CliContext): void {
  addProjectOptions(command)
    .description(
      'Kill the containers of Compose services, which stay stopped as after stop; or send them another signal. With -p, no file is needed.',
    )
    .argument('[services...]', 'The services (default: all)')
    .option('-s, --signal <signal>', 'The signal, as HUP, SIGHUP or 1', 'SIGKILL')
    .option('--timeout <duration>', 'How long pods may take to end', '5m')
    .addOption(acceptOption())
    .option('--discard-container-data', 'Delete containers although they hold data that is in no volume');
  ignoreFlags(command, '--remove-orphans');
  addConnectionOptions(command).action(
    lifecycleAction<Flags>((session, request, deployed) => {
      const signal = signalNumberOf(request.signal);
      if (!signal) throw new UsageError(`--signal: "${printable(request.signal)}" is not a signal`);
      if (signal === SIGKILL) return stop({ ...session, stopSeconds: 0 }, request);
      return send(deployed, request, context);
    }, context),
  );
}

async function send(deployed: DeployedProject, flags: Flags & { services: readonly string[] }, context: CliContext) {
  // A signal that makes a server reload would end a scheduled run, so such a service must be named.
  const known = containerNamesOf((await deployed.workloads(flags.services)).filter(({ kind }) => kind !== 'CronJob'));
  const names = flags.services.length > 0 ? flags.services.map(objectName) : known;
  const targets = inOrder(await deployed.client.pods())
    .filter((pod) => !isOneOff(pod))
    .flatMap((pod) =>
      statusesOf(pod).flatMap(({ name, state }) =>
        state?.running && names.includes(name) ? { pod, container: name } : [],
      ),
    );
  if (targets.length === 0) throw new CliError('no container of these services is running; see skein ps --all');
  for (const target of targets) {
    const remote = { ...target, command: [EXEC_SIGNAL, flags.signal], stdin: false, tty: false };
    // Other kubelets look for a program of that name.
    if ((await runRemote(remote, flags, context)) !== 0)
      throw new CliError(`the kubelet of ${target.pod.spec?.nodeName} sends no signals; use skein exec with kill`);
    context.stdout.write(`${target.container}: sent ${flags.signal} to ${target.pod.metadata.name}\n`);
  }
}
