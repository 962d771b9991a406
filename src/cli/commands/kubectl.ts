/** The help of `skein kubectl`. Its arguments are kubectl's, so `run` in program.ts passes them on unparsed. */
import type { Command } from 'commander';

export function configure(command: Command): void {
  command
    .description(
      "Run the kubectl on PATH with the kubeconfig that skein's commands use. Where there is no kubectl, run skein's " +
        'own command of that name, such as get, apply, describe, logs or delete.',
    )
    .argument('[arguments...]', 'What to pass to kubectl, such as `get pods -A`');
}
