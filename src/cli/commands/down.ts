/**
 * `skein down`: deletes what `skein up` created for a project. The namespace stays, since others may have put things
 * into it.
 */
import type { Command } from 'commander';
import { identityOf } from '../../compose/translate/translate.js';
import { isData } from '../../compose/deploy/changes.js';
import { lossesOf, refuseLosses } from '../../compose/deploy/container-data.js';
import { isInspection } from '../../compose/deploy/inspection.js';
import { readMachines, recordHomes } from '../../compose/deploy/machines.js';
import { isOneOff, openProject } from '../compose/operations/deployed.js';
import { forgetVersions } from '../../compose/deploy/versions.js';
import { isClaim, isWorkload } from '../../compose/deploy/project-client.js';
import { addProjectOptions, timeoutOf, type ProjectFlags } from '../compose/project-flags.js';
import { addConnectionOptions } from '../connection.js';
import type { CliContext } from '../context.js';
import { printable } from '../printers/printable.js';
import { environmentOf } from '../compose/environment.js';

interface Flags extends ProjectFlags {
  readonly volumes?: true;
  readonly discardContainerData?: true;
  readonly timeout: string;
}

export function configure(command: Command, context: CliContext): void {
  addProjectOptions(command)
    .description(
      'Remove a Compose project. Its volumes are kept unless --volumes is given. With -p, no file is needed.',
    )
    .option('-v, --volumes', "Also delete the project's volumes and their data")
    .option('--discard-container-data', 'Delete containers although they hold data that is in no volume')
    .option('--timeout <duration>', 'How long pods may take to stop', '5m');
  addConnectionOptions(command).action((flags: Flags) => down(flags, context));
}

async function down(flags: Flags, context: CliContext): Promise<void> {
  const timeoutMs = timeoutOf(flags);
  const { client } = await openProject(flags, context);
  const { project: name, namespace } = client;
  const objects = await client.objects();
  for (const pod of (await client.pods()).filter(isInspection)) await client.discard(pod);
  const oneOffs = (await client.pods()).filter(isOneOff);
  if (objects.length === 0 && oneOffs.length === 0) {
    await forgetVersions(client);
    context.stderr.write(`The namespace ${namespace} has nothing of the project ${printable(name)}.\n`);
    return;
  }
  if (!flags.volumes && !flags.discardContainerData)
    refuseLosses(await lossesOf(client, objects, [], environmentOf(context)), 'down');
  // The pods of an earlier release are the only record of where their host paths are.
  await recordHomes(client, await readMachines(client), []);
  const claims = objects.filter(isClaim);
  // Pods keep their names and files until they have stopped.
  const groups = [
    [...oneOffs, ...objects.filter(isWorkload)],
    objects.filter((one) => !isWorkload(one) && !isClaim(one)),
    flags.volumes ? claims : [],
  ];
  for (const group of groups) {
    await client.remove(group, timeoutMs);
    for (const object of group.filter((one) => !isData(one))) context.stdout.write(`${identityOf(object)} deleted\n`);
  }
  await forgetVersions(client);
  if (!flags.volumes && claims.length > 0) {
    context.stdout.write(
      `Volumes kept: ${claims.map(({ metadata }) => metadata.name).join(', ')}. Delete them with skein down --volumes.\n`,
    );
  }
}
