/** `skein check`: whether this machine can be a peer, and what it lacks. */
import type { Command } from 'commander';
import type { AgentConfig } from '../../agent/config.js';
import { loadConfig } from '../../agent/config-loader.js';
import type { Clock } from '../../base/clock.js';
import { pingContainerd, pingDocker } from '../../installation/preflight.js';
import { systemCommand } from '../../platform/host/command.js';
import { judge, readMachine, type EngineFacts, type Finding } from '../../installation/checks.js';
import { hasNetwork } from '../../installation/observe.js';
import type { ConnectionFlags } from '../connection.js';
import type { CliContext } from '../context.js';
import { SilentExit, UsageError } from '../failure.js';
import { isDockerSnap } from '../../installation/docker-snap.js';
import { collectInventory } from '../../platform/host/inventory.js';
import { examineNetwork } from '../network-check.js';
import { inventoryText } from '../printers/inventory.js';

interface Flags extends ConnectionFlags {
  readonly network?: boolean;
  readonly dockerHost?: string;
  readonly runtime?: string;
  readonly criEndpoint?: string;
  readonly witness?: boolean;
}

export function configure(command: Command, context: CliContext): void {
  command
    .description('Run the preflight checks of `skein install`, print how to fix what fails, and list the hardware.')
    .option('--data-dir <dir>', 'Data directory (default: /var/lib/skein; SKEIN_DATA_DIR)')
    .option('--docker-host <url>', 'Address of the Docker Engine (SKEIN_DOCKER_HOST, DOCKER_HOST)')
    .option('--runtime <name>', 'Container runtime: docker, containerd or cri (default: docker; SKEIN_RUNTIME)')
    .option('--cri-endpoint <url>', 'Socket of the CRI runtime (SKEIN_CRI_ENDPOINT)')
    .option('--witness', 'Check for a witness, which needs no container runtime (SKEIN_WITNESS)')
    .option('--network', 'Instead, test pod traffic between all nodes of a running cluster, and print what to open')
    .option('--kubeconfig <file>', 'With --network: kubeconfig file (default: as for `skein status`)')
    .option('--context <name>', 'With --network: kubeconfig context to use')
    .option('-s, --server <url>', 'With --network: API server URL, overriding the kubeconfig')
    .action(async (flags: Flags) => {
      if (!flags.network && (flags.kubeconfig ?? flags.context ?? flags.server) !== undefined) {
        throw new UsageError('--kubeconfig, --context and --server need --network');
      }
      const [findings, inventory] = flags.network
        ? [await examineNetwork(flags, context)]
        : await Promise.all([examine(flags, context), collectInventory()]);
      context.stdout.write(report(findings));
      if (inventory) context.stdout.write(`\n${inventoryText(inventory)}`);
      if (findings.some(({ level }) => level === 'error')) throw new SilentExit(1);
    });
}

export async function examine(settings: Flags, { env, clock }: CliContext): Promise<Finding[]> {
  const config = loadConfig({ ...settings }, { ...env, SKEIN_JOIN: undefined }, undefined);
  const engine = config.witness ? undefined : await engineOf(config, clock);
  const facts = {
    path: env['PATH'] ?? '',
    dataDir: config.dataDir,
    engine,
    hasNetwork: hasNetwork(),
    servesIngress: config.ingress,
  };
  return judge(await readMachine(systemCommand, facts));
}

async function engineOf(config: AgentConfig, clock: Clock): Promise<EngineFacts> {
  if (config.runtime === 'cri')
    return (await import('../../installation/cri.js')).examineCri(clock, config.criEndpoint);
  return config.runtime === 'containerd'
    ? { name: 'containerd', package: 'containerd', problem: await pingContainerd(config.containerdAddress) }
    : {
        name: 'Docker Engine',
        package: 'docker.io',
        problem: await pingDocker(config.dockerHost),
        isSnap: await isDockerSnap(config.dockerHost),
      };
}

const MARKS = { ok: 'ok     ', warning: 'warning', error: 'ERROR  ' } as const;

export const report = (findings: readonly Finding[]): string =>
  findings
    .map(
      ({ level, text, remedy }) => `${MARKS[level]}  ${text}${remedy === undefined ? '' : `\n           ${remedy}`}\n`,
    )
    .join('');
