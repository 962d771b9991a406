/** `skein install`: makes the agent a service that starts with the machine. */
import { existsSync } from 'node:fs';
import { readlink } from 'node:fs/promises';
import { Option, type Command } from 'commander';
import { parseDocument } from 'yaml';
import type { AgentConfig } from '../../agent/config.js';
import { loadConfig } from '../../agent/config-loader.js';
import { runsPods } from '../../agent/config-values.js';
import { checkToken } from '../../installation/preflight.js';
import { systemCommand } from '../../platform/host/command.js';
import type { Finding } from '../../installation/checks.js';
import { listImages, loadImages } from '../../installation/containers.js';
import { install, startService } from '../../installation/install.js';
import { COMMAND, commandForSudo, JOIN_TOKEN } from '../../installation/layout.js';
import { captureOriginalState, readOriginalState } from '../../installation/observe.js';
import { buildOf, OWN_ROOT } from '../../installation/program.js';
import type { CliContext } from '../context.js';
import { CliError, UsageError } from '../failure.js';
import type { RemoteInstall } from '../remote-install/install.js';
import { progress, requireRoot } from '../service.js';
import { readSettings } from '../settings-file.js';
import { addSettings, kebab } from './agent.js';
import { examine, report } from './check.js';
import { encryptionProblem } from '../../installation/encryption.js';
import { installFindings, installWithApt, onEnterpriseLinux } from '../../installation/packages.js';
import { isWorker } from '../../features/workers/role.js';
import { checkPodRange } from '../../agent/pod-range-check.js';

interface Flags extends Record<string, unknown> {
  readonly withDocker?: boolean;
  readonly packagesOnly?: boolean;
  readonly packages?: boolean;
  readonly image?: readonly string[];
  readonly start: boolean;
  readonly join?: string;
  readonly ssh?: string;
  readonly clusterName?: string;
  readonly release?: readonly string[];
  readonly addTlsName?: string;
  /** `--ssh` runs this command, and says itself what to do next. */
  readonly remote?: boolean;
}

export function configure(command: Command, context: CliContext): void {
  command.description(
    'Install the agent as a systemd service, with its settings in /etc/skein/config.yaml, and WireGuard and nftables if they are missing. Accepts every agent setting. ' +
      'Run it again to change settings or the build; data and pods are kept.',
  );
  command
    .addOption(
      new Option(
        '--ssh <user@machine>',
        'Install on that machine, with missing packages, and use it from this computer',
      ).conflicts(['join', 'image', 'packagesOnly', 'start']),
    )
    .option(
      '--cluster-name <name>',
      'With --ssh: the context to join, or to found if it is new (default: the current one)',
    )
    .option(
      '--release <file...>',
      'With --ssh: archives or a version to install (default: from SKEIN_URL, or this program)',
    )
    .option('--no-packages', 'Install no packages, as on a machine without internet access')
    .option('--add-tls-name <name>', "Add a DNS name or an address to those of this machine's certificate")
    .addOption(new Option('--remote').hideHelp())
    .option('--with-docker', 'Also install missing packages, including Docker Engine (Debian, Ubuntu)')
    .option('--packages-only', 'Only install those packages, for running `skein agent` without systemd')
    .option('--image <file...>', 'Load these `docker save` archives first, for a machine without a registry')
    .option('--no-start', 'Do not start the service yet');
  addSettings(command).action(({ ssh, clusterName, release, packages = true, ...flags }: Flags) => {
    if (ssh !== undefined)
      return installThere({ destination: ssh, clusterName, releases: release ?? [], packages }, flags, context);
    if (clusterName !== undefined || release) throw new UsageError('--cluster-name and --release need --ssh');
    if (!packages && (flags.withDocker || flags.packagesOnly))
      throw new UsageError('--no-packages contradicts --with-docker and --packages-only');
    // `--ssh` gives `--with-docker` unless its user wants no packages.
    return installHere({ ...flags, packages: packages && (!flags.remote || flags.withDocker === true) }, context);
  });
}

async function installThere(
  place: Pick<RemoteInstall, 'destination' | 'clusterName' | 'releases' | 'packages'>,
  { withDocker: _always, start: _start, addTlsName, ...settings }: Flags,
  context: CliContext,
): Promise<void> {
  if (place.clusterName?.trim() === '') throw new UsageError('--cluster-name must not be empty');
  const given = Object.entries(settings).filter(([, value]) => value !== undefined);
  const flags = given.map(([key, value]) => `--${kebab(key)}=${String(value)}`);
  if (addTlsName !== undefined) throw new UsageError('with --ssh, name further addresses with --tls-names');
  const { installOverSsh } = await import('../remote-install/install.js');
  await installOverSsh({ ...place, flags, isWitness: String(settings['witness']) === 'true' }, context);
}

async function installHere(flags: Flags, context: CliContext): Promise<void> {
  requireRoot('installing');
  const say = progress(context);
  const { withDocker, packagesOnly, packages, image = [], start, join, addTlsName, remote, ...settings } = flags;
  // Before changing anything, check that there is something to install and that it is valid.
  await buildOf(OWN_ROOT).catch((cause: Error) => {
    throw new CliError(cause.message, 1, { cause });
  });
  const { text, joinToken } = configText(withTlsName(settings, addTlsName), join, context);
  const place = placeIn(text);
  if (place.witness && image.length > 0) throw new CliError('a witness runs no pods: it takes no --image', 2);
  if (withDocker || packagesOnly) await installPackages(place, context);
  if (packages) await installProtection(place, context);
  if (packagesOnly) {
    const warnings = (await examine(place, context)).filter(({ level }) => level === 'warning');
    return void context.stderr.write(report(warnings));
  }
  await requireFitMachine(place, context);
  const problem =
    place.witness || !runsPods(place)
      ? undefined
      : await encryptionProblem(systemCommand, place, joinToken !== undefined);
  if (problem !== undefined) throw new CliError(problem);
  if (image.length > 0) say('loading images');
  await loadImages(context.clock, place, image);
  const known = await readOriginalState();
  const before = known
    ? undefined
    : await captureOriginalState(place.witness ? [] : await listImages(context.clock, place));
  const link = await readlink(COMMAND).catch(() => undefined);
  const hasOtherCommand = existsSync(COMMAND) && !link?.startsWith('/opt/skein/');
  await install({ command: systemCommand, say }, OWN_ROOT, process.execPath, {
    config: text,
    joinToken,
    before,
    hasOtherCommand,
  });
  if (!start) return void context.stdout.write('installed; start it with: systemctl start skein\n');
  say('starting the agent');
  try {
    await startService(systemCommand);
  } catch (cause) {
    throw new CliError(
      `${(cause as Error).message}. Fix that and run \`skein install\` again, or \`skein uninstall\``,
      1,
      { cause },
    );
  }
  if (place.witness)
    return void context.stdout.write(
      'This machine is a witness of the cluster. It starts with each boot; `skein status` on any other shows it.\n',
    );
  const warning = await checkPodRange(context.clock, place);
  if (warning !== undefined) context.stderr.write(`Warning: ${warning}\n`);
  if (remote) return;
  if (isWorker(place.dataDir))
    return void context.stdout.write(
      'This machine is a worker of the cluster. The agent starts at every boot; `skein status` on a peer shows it.\n',
    );
  const skein = commandForSudo({
    path: context.env['PATH'] ?? '',
    isEnterpriseLinux: await onEnterpriseLinux(),
    hasCommandInUsrBin: existsSync('/usr/bin/skein'),
  });
  context.stdout.write(`This machine is a peer of the cluster. The agent starts at every boot.

  sudo ${skein} status          show peers and warnings
  sudo ${skein} get nodes       for kubectl: sudo ${skein} kubeconfig -o ~/.kube/config
  sudo ${skein} token create    then, on the next machine: sudo ${skein} install --join TOKEN
  sudo ${skein} uninstall       remove skein from this machine
`);
}

async function installPackages(place: AgentConfig, context: CliContext): Promise<void> {
  const say = progress(context);
  await installMissing(await examine(place, context), 'error', context);
  // What else is missing depends on what those packages brought. An agent works without it.
  await installMissing(await examine(place, context), 'warning', context).catch((error: Error) =>
    say(`continuing without some of them: ${error.message}`),
  );
}

/** WireGuard and nftables, unless the machine is refused anyway. */
async function installProtection(place: AgentConfig, context: CliContext): Promise<void> {
  const say = progress(context);
  const findings = await examine(place, context);
  const missing = findings.filter(({ protects }) => protects);
  if (missing.length === 0 || findings.some(({ level }) => level === 'error')) return;
  say(`installing ${missing.flatMap(({ packages = [] }) => packages).join(', ')}`);
  await installFindings({ command: systemCommand, clock: context.clock }, missing).catch((error: Error) =>
    say(`that failed: ${error.message}`),
  );
}

/** Prints what is missing, and how to install it. */
async function requireFitMachine(place: AgentConfig, context: CliContext): Promise<void> {
  const problems = (await examine(place, context)).filter(({ level }) => level !== 'ok');
  if (problems.length > 0) context.stderr.write(report(problems));
  if (problems.some(({ level }) => level === 'error')) {
    throw new CliError('preflight checks failed: see above; --with-docker installs missing packages');
  }
}

async function installMissing(all: readonly Finding[], level: Finding['level'], context: CliContext): Promise<void> {
  const say = progress(context);
  const findings = all.filter((finding) => finding.level === level);
  const packages = findings.flatMap((finding) => finding.packages ?? []);
  if (packages.length === 0) return;
  if (!findings.some(({ remedy }) => remedy?.startsWith('apt-get'))) {
    if (level !== 'error') return;
    throw new CliError(
      '--with-docker supports only Debian and Ubuntu: `skein check` prints the commands for this machine',
    );
  }
  say(`installing ${packages.join(', ')}`);
  await installWithApt({ command: systemCommand, clock: context.clock }, packages);
}

function withTlsName(settings: Record<string, unknown>, name: string | undefined): Record<string, unknown> {
  if (name === undefined) return settings;
  const present = settings['tlsNames'] ?? (readSettings().toJS() as Record<string, unknown> | null)?.['tlsNames'];
  const { tlsNames = [] } = loadConfig({ tlsNames: present }, {}, undefined);
  return { ...settings, tlsNames: [...new Set([...tlsNames, name])] };
}

/** The file that is there, with what the flags say put in. Checked as the agent will. */
function configText(settings: Record<string, unknown>, join: string | undefined, { env }: CliContext) {
  const document = readSettings();
  for (const [key, value] of Object.entries(settings)) if (value !== undefined) document.set(key, value);
  const given = join ?? env['SKEIN_JOIN'];
  const token = given === undefined ? undefined : loadConfig({ join: given }, {}, undefined).join;
  if (token !== undefined) document.set('join', `@${JOIN_TOKEN}`);
  const values = (document.toJS() ?? {}) as Record<string, unknown>;
  try {
    if (token !== undefined) checkToken(token);
    loadConfig({ ...values, join: token }, {}, undefined);
  } catch (cause) {
    throw new CliError((cause as Error).message, 2, { cause });
  }
  const text = document.contents === null ? '# Settings of skein: see `skein agent --help`\n' : document.toString();
  return { text, joinToken: token };
}

/** Parses settings that are valid, or will be once the token's file exists. */
function placeIn(text: string): AgentConfig {
  const values = (parseDocument(text).toJS() ?? {}) as Record<string, unknown>;
  return loadConfig({ ...values, join: undefined }, {}, undefined);
}
