/** `skein host list|move|release`: the record of which namespace owns each host name. */
import type { Command } from 'commander';
import { HOST_RECORD, isSite, recordedOwners, recordKeyOf, type HostOwner } from '../../api/gateway/host-record.js';
import { CONFIGMAPS, NAMESPACES } from '../../api/resource.js';
import { compareText } from '../../base/text-order.js';
import type { HttpClient } from '../../client/http-client.js';
import { objectName } from '../../compose/translate/names.js';
import { addConnectionOptions, connect, type ConnectionFlags } from '../connection.js';
import type { CliContext } from '../context.js';
import { CliError, UsageError } from '../failure.js';
import { columns } from '../printers/columns.js';

const ownersIn = async (client: HttpClient) =>
  recordedOwners(await client.get(CONFIGMAPS, HOST_RECORD.namespace, HOST_RECORD.name)) ?? new Map<string, HostOwner>();

async function record(client: HttpClient, site: string, owner: HostOwner | undefined): Promise<void> {
  const data = { [recordKeyOf(site)]: owner ? JSON.stringify(owner) : null };
  await client.patch(CONFIGMAPS, HOST_RECORD.namespace, HOST_RECORD.name, 'merge', { data });
}

function checked(site: string): string {
  if (isSite(site)) return site;
  throw new UsageError(`${JSON.stringify(site)} is not a host name`);
}

export function configure(command: Command, context: CliContext): void {
  const { stdout } = context;
  command.description(
    'List and move host names. Each belongs to the first namespace that serves it, also after skein down.',
  );
  addConnectionOptions(command.command('list').alias('ls').description('List the names and their owners')).action(
    async (flags: ConnectionFlags) => {
      const owners = await ownersIn((await connect(flags, context)).client);
      const rows = [...owners]
        .sort(([a], [b]) => compareText(a, b))
        .map(([site, { namespace, sharedWith }]) => [site, namespace, sharedWith.join() || '-']);
      stdout.write(columns([['HOST', 'NAMESPACE', 'SHARED WITH'], ...rows]));
    },
  );
  addConnectionOptions(command.command('move').description('Give a name to a project, and stop serving it for others'))
    .argument('<host>', 'The name, such as shop.example.com')
    .argument('<project>', 'Its new owner, whose namespace is created if need be')
    .action(async (site: string, project: string, flags: ConnectionFlags) => {
      checked(site);
      const { client } = await connect(flags, context);
      await ownersIn(client);
      const { items } = await client.list(NAMESPACES);
      const exists = (name: string) => items.some(({ metadata }) => metadata.name === name);
      const namespace = exists(project) ? project : objectName(project);
      if (!exists(namespace)) await client.create(NAMESPACES, { metadata: { name: namespace } });
      await record(client, site, { namespace, sharedWith: [] });
      stdout.write(`${site} belongs to ${namespace}.\n`);
    });
  addConnectionOptions(command.command('release').description('Leave a name to whoever serves it next'))
    .argument('<host>', 'The name')
    .action(async (site: string, flags: ConnectionFlags) => {
      checked(site);
      const { client } = await connect(flags, context);
      if (!(await ownersIn(client)).has(site)) throw new CliError(`${site} has no owner; see skein host list`);
      await record(client, site, undefined);
      stdout.write(`${site} is released. If a namespace still serves it, that one owns it again.\n`);
    });
}
