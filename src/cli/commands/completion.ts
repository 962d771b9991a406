/** `skein completion`: what a shell needs to complete command lines. */
import type { Command } from 'commander';
import { completionScript } from '../completion.js';
import type { CliContext } from '../context.js';

export function configure(command: Command, context: CliContext): void {
  command
    .description(
      'Print a shell completion script. For bash: skein completion bash | sudo tee /etc/bash_completion.d/skein; for zsh and fish, save it in ' +
        'their completions directory.',
    )
    .argument('[shell]', 'bash, zsh or fish')
    .action((shell: string | undefined) => void context.stdout.write(completionScript(shell)));
}
