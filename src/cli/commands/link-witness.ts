/**
 * `skein link witness`: runs a third site for linked clusters on this machine, or administers the one that runs here.
 */
import { once } from 'node:events';
import { networkInterfaces } from 'node:os';
import { Option, type Command } from 'commander';
import { isPort } from '../../base/ip-address.js';
import { errorText } from '../../base/log.js';
import type { CliContext } from '../context.js';
import { CliError, UsageError } from '../failure.js';

const TOKEN_SECONDS = 3600;

interface Flags {
  readonly dataDir: string;
  readonly port: string;
  readonly listenAddress: string;
  readonly address?: string;
  readonly token?: string | true;
  readonly remove?: string;
}

export function configureThirdSite(command: Command, context: CliContext): void {
  command
    .description('Run a witness for linked clusters in the foreground: a third site that belongs to no cluster')
    .option('--data-dir <dir>', 'Where it keeps its keys, links and leases', '/var/lib/skein-link-witness')
    .option('--port <n>', 'TCP port to listen on', '6443')
    .option('--listen-address <ip>', 'Address to listen on', '0.0.0.0')
    .option('--address <host[:port]>', "Where clusters reach it (default: this machine's IPv4 addresses)")
    .option('--token [name]', 'Only print a token for `skein link add`, valid once and for an hour')
    .addOption(new Option('--remove <name>', 'Only remove the link to that cluster').conflicts('token'))
    .action(async (flags: Flags) => {
      try {
        await (flags.token === undefined && flags.remove === undefined ? run(flags) : administer(flags, context));
      } catch (error) {
        throw error instanceof CliError || error instanceof UsageError
          ? error
          : new CliError(errorText(error), 1, { cause: error });
      }
    });
}

async function administer({ dataDir, token, remove }: Flags, context: CliContext): Promise<void> {
  const { administerThirdSite } = await import('../../features/federation/third-site.js');
  const links = await administerThirdSite(dataDir);
  if (remove !== undefined) {
    await links.remove(remove);
    context.stdout.write(`link "${remove}" removed\n`);
    return;
  }
  const name = token === true ? undefined : token;
  context.stdout.write(`${await links.createToken({ name, ttlSeconds: TOKEN_SECONDS })}\n`);
}

async function run({ dataDir, listenAddress: host, address, ...flags }: Flags): Promise<void> {
  const port = Number(flags.port);
  if (!isPort(port)) throw new UsageError(`--port: "${flags.port}" is not a port`);
  const own = Object.values(networkInterfaces())
    .flatMap((addresses) => addresses ?? [])
    .flatMap(({ family, internal, address: ip }) => (family === 'IPv4' && !internal ? [ip] : []));
  const hosts = address === undefined ? (host === '0.0.0.0' ? own : [host]) : [address];
  const addresses = hosts.map((one) => (one.includes(':') ? one : `${one}:${port}`));
  const { startThirdSite } = await import('../../features/federation/third-site.js');
  const witness = await startThirdSite({ dataDir, host, port, addresses });
  await Promise.race([once(process, 'SIGINT'), once(process, 'SIGTERM')]);
  await witness.stop();
}
