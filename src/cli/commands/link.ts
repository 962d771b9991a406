/** `skein link`: links to other clusters, and the namespaces that may cross them. */
import type { Command } from 'commander';
import { parseDuration } from '../../api/duration.js';
import { LINK_TOKENS_PATH, LINKS_PATH, type LinkSummary } from '../../api/skein/links.js';
import { addConnectionOptions, connect, type ConnectionFlags } from '../connection.js';
import type { CliContext } from '../context.js';
import { shortDuration } from '../duration.js';
import { UsageError } from '../failure.js';
import { columns } from '../printers/columns.js';
import { refuseIfEnding, refuseIfProtecting } from '../protections.js';
import { configureThirdSite } from './link-witness.js';

type Grants = Pick<LinkSummary, 'offered' | 'accepted'>;
type GrantFlags = { readonly [verb in keyof typeof GRANTS]?: readonly string[] };
type TokenFlags = ConnectionFlags & GrantFlags & { readonly ttl: string; readonly address?: string };

const GRANTS = {
  offer: 'Allow the contents of these namespaces to be sent to the other cluster',
  accept: 'Allow the other cluster to send into these namespaces',
  share: 'Offer and accept these namespaces',
} as const;

const grantsOf = ({ offer = [], accept = [], share = [] }: GrantFlags): Grants => ({
  offered: [...offer, ...share],
  accepted: [...accept, ...share],
});
const pathOf = (name: string) => `${LINKS_PATH}/${encodeURIComponent(name)}`;
const listed = (names: readonly string[]) => names.join(',') || '<none>';

export function configure(command: Command, context: CliContext): void {
  const subcommand = (name: string, description: string) =>
    addConnectionOptions(command.command(name).description(description));
  const call = async <T>(flags: ConnectionFlags, method: string, path: string, body?: object) => {
    const { client } = await connect(flags, context);
    return client.connection.json<T>({ method, path, ...(body ? { body: JSON.stringify(body) } : {}) });
  };

  withGrants(subcommand('token', 'Print a token for one `skein link add` on a cluster that can reach this one'))
    .argument('[name]', "This cluster's name for the other one (default: from its id)")
    .option('--ttl <duration>', 'Lifetime of the token, such as 30m or 24h', '1h')
    .option('--address <host[:port]>', "NAT address or DNS name at which the other cluster reaches this one's API")
    .action(async (name: string | undefined, flags: TokenFlags) => {
      const ttlMs = parseDuration(flags.ttl);
      if (ttlMs === undefined) throw new UsageError(`--ttl: "${flags.ttl}" is not a duration, such as 30m or 24h`);
      const request = { name, ttlSeconds: Math.round(ttlMs / 1000), address: flags.address, ...grantsOf(flags) };
      const { token } = await call<{ token: string }>(flags, 'POST', LINK_TOKENS_PATH, request);
      context.stdout.write(`${token}\n`);
    });

  withGrants(subcommand('add', 'Link this cluster and the one that made the token, in both directions'))
    .argument('<name>', "This cluster's name for the other one")
    .argument('<token>', 'From `skein link token` on the other cluster')
    .action(async (name: string, token: string, flags: ConnectionFlags & GrantFlags) => {
      const request = { name, token: token.trim(), ...grantsOf(flags) };
      const { clusterId } = await call<{ clusterId: string }>(flags, 'POST', LINKS_PATH, request);
      context.stdout.write(`link "${name}" added: cluster ${clusterId}\n`);
    });

  subcommand('list', 'List the links')
    .option('-o, --output <format>', 'Output format: json')
    .action(async (flags: ConnectionFlags & { readonly output?: string }) => {
      if (flags.output !== undefined && flags.output !== 'json') throw new UsageError('--output must be json');
      const { items } = await call<{ items: LinkSummary[] }>(flags, 'GET', LINKS_PATH);
      if (flags.output) context.stdout.write(`${JSON.stringify({ items }, undefined, 2)}\n`);
      else print(items, context);
    });

  for (const [verb, description] of Object.entries(GRANTS)) {
    subcommand(verb, description)
      .argument('<name>', 'Name of the link')
      .argument('<namespaces...>', 'Names of namespaces; they need not exist yet')
      .option('--withdraw', 'Take the permission back')
      .action(async (name: string, namespaces: string[], flags: ConnectionFlags & { readonly withdraw?: boolean }) => {
        const request = { ...grantsOf({ [verb]: namespaces }), withdraw: flags.withdraw };
        const { offered, accepted } = await call<Grants>(flags, 'PATCH', pathOf(name), request);
        context.stdout.write(`link "${name}": offered ${listed(offered)}, accepted ${listed(accepted)}\n`);
      });
  }

  subcommand('remove', 'Remove a link: the other cluster loses all access at once')
    .argument('<name>', 'Name of the link')
    .action(async (name: string, flags: ConnectionFlags) => {
      const { client } = await connect(flags, context);
      await refuseIfProtecting(client, name);
      const { items } = await call<{ items: LinkSummary[] }>(flags, 'GET', LINKS_PATH);
      const link = items.find((one) => one.name === name);
      if (link) await refuseIfEnding(client, link);
      await call(flags, 'DELETE', pathOf(name));
      context.stdout.write(`link "${name}" removed; remove it on the other side too\n`);
    });

  configureThirdSite(command.command('witness'), context);
}

function withGrants(command: Command): Command {
  const collect = (text: string, earlier: readonly string[] = []) => [...earlier, ...text.split(',')];
  for (const [verb, description] of Object.entries(GRANTS)) {
    command.option(`--${verb} <namespace,…>`, description, collect);
  }
  return command;
}

function print(links: readonly LinkSummary[], { stdout, stderr }: CliContext): void {
  if (links.length === 0) return void stderr.write('No links found.\n');
  const stateOf = ({ connected, unlinked, silentSeconds }: LinkSummary) => {
    if (connected) return 'Connected';
    if (unlinked) return 'Unlinked';
    return silentSeconds === undefined ? 'NotConnected' : `Silent(${shortDuration(silentSeconds * 1000)})`;
  };
  const rows = links.map((link) => [
    link.kind === 'witness' ? `${link.name} (witness)` : link.name,
    stateOf(link),
    String(link.peers.length),
    listed(link.offered),
    listed(link.accepted),
    link.clusterId,
  ]);
  stdout.write(columns([['NAME', 'STATUS', 'PEERS', 'OFFERED', 'ACCEPTED', 'CLUSTER'], ...rows]));
  for (const { name, problem, connected, offered, accepted, remote } of links) {
    const unaccepted = offered.filter((namespace) => !remote.accepted.includes(namespace));
    const waiting = remote.offered.filter((namespace) => !accepted.includes(namespace));
    if (problem) stderr.write(`${name}: ${problem}\n`);
    if (connected && unaccepted.length > 0) stderr.write(`${name} has not accepted ${listed(unaccepted)}\n`);
    if (connected && waiting.length > 0) stderr.write(`${name} offers ${listed(waiting)}, not accepted here\n`);
  }
}
