/** `skein uncordon`: as kubectl's command of that name. */
import type { Command } from 'commander';
import { NODES } from '../../api/resource.js';
import { UNCORDON } from '../../api/skein/drains.js';
import { addConnectionOptions, connect, type ConnectionFlags } from '../connection.js';
import type { CliContext } from '../context.js';

export function configure(command: Command, context: CliContext): void {
  addConnectionOptions(command)
    .description('Let a node take pods again, and end its drain.')
    .argument('<node>', 'The node to uncordon')
    .action(async (node: string, flags: ConnectionFlags) => {
      const { client } = await connect(flags, context);
      await client.patch(NODES, '', node, 'merge', UNCORDON);
      context.stdout.write(`node ${node} takes pods again\n`);
    });
}
