/** `skein ui`: opens the dashboard as the user of the kubeconfig. */
import { basename } from 'node:path';
import type { Command } from 'commander';
import { ADMIN_KUBECONFIG } from '../connection.js';
import { openInBrowser } from '../browser.js';
import { addConnectionOptions, connect, credentialsFor, kubeconfigFiles, type ConnectionFlags } from '../connection.js';
import type { CliContext } from '../context.js';

type Flags = ConnectionFlags & { readonly open: boolean };

/** What `GET /ui/peers` answers. */
interface Peers {
  readonly self: string;
  readonly peers: readonly { readonly name: string; readonly url: string }[];
}

export function configure(command: Command, context: CliContext): void {
  addConnectionOptions(command)
    .description(
      'Open the dashboard in the browser, signed in as the user of the kubeconfig. Without a browser here it prints the address: ' +
        'anyone who has it can act as that user for up to 12 hours.',
    )
    .option('--no-open', 'Only print the address')
    .action(async (flags: Flags) => {
      const address = await addressOf(flags, context);
      const opened = flags.open && (await openInBrowser(address, context));
      context.stdout.write(opened ? 'The dashboard is in your browser.\n' : `${address}\n`);
    });
}

async function addressOf(flags: Flags, context: CliContext): Promise<string> {
  const { client } = await connect(flags, context);
  const { token: own, server, namespace } = credentialsFor(flags, context);
  const { connection } = client;
  // An agent's own kubeconfig names the loopback address, and the browser is usually elsewhere. Any other server is the
  // one that works from here, also behind a tunnel or a NAT.
  const isAgents = kubeconfigFiles(flags, context).some((file) => basename(file) === ADMIN_KUBECONFIG);
  const { self, peers } = await connection.json<Peers>({ path: '/ui/peers' });
  const announced = peers.find(({ name }) => name === self)?.url;
  const base = flags.server ?? (isAgents ? announced : undefined) ?? server;
  const token = own ?? (await connection.json<{ token: string }>({ method: 'POST', path: '/skein/v1/sessions' })).token;
  // The page opens it for a user who may not list the namespaces.
  const place = namespace === 'default' ? '' : `&/?namespace=${encodeURIComponent(namespace)}`;
  return `${base.replace(/(?<!\/)\/+$/, '')}/ui/#token=${encodeURIComponent(token)}${place}`;
}
