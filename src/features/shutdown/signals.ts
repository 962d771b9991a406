/**
 * Turns the signals that stop an agent into one abort signal, whose reason says whether the machine shuts down.
 *
 * | signal | the machine shuts down |
 * |---|---|
 * | SIGPWR | always |
 * | SIGTERM | if systemd started the agent and is stopping the system |
 * | SIGINT | never |
 */
import { errorText } from '../../base/log.js';
import type { Command } from '../../platform/host/command.js';
import { MachineShutdown } from '../../platform/host/run-options.js';
import type { SystemdNotifier } from '../../platform/host/systemd-notifier.js';

type Listener = (name: NodeJS.Signals) => void;

export interface SignalDeps {
  readonly process: {
    readonly env: NodeJS.ProcessEnv;
    on(name: NodeJS.Signals, listener: Listener): unknown;
    off(name: NodeJS.Signals, listener: Listener): unknown;
    exit(code: number): void;
  };
  readonly command: Command;
  readonly systemd: Pick<SystemdNotifier, 'extendStop'>;
  readonly warn: (text: string) => void;
}

const SIGNALS = ['SIGINT', 'SIGTERM', 'SIGPWR'] as const;
/** Half of the unit's TimeoutStopSec. */
const ASK_MS = 30_000;
/** The time for the agent's own stop, after its pods have stopped. */
const STOP_SECONDS = 60;

export function listenForStop(deps: SignalDeps, shutdownSeconds: number): { signal: AbortSignal; close(): void } {
  const { process, systemd } = deps;
  const stop = new AbortController();
  let isStopping = false;
  const shutDown = () => {
    systemd.extendStop(shutdownSeconds + STOP_SECONDS);
    stop.abort(new MachineShutdown());
  };
  const onSignal: Listener = (name) => {
    // The second signal means now, unless it only repeats that the power is going.
    if (isStopping) return name === 'SIGPWR' ? undefined : process.exit(name === 'SIGINT' ? 130 : 143);
    isStopping = true;
    const stopAgent = () => stop.abort(new Error(`stopped by ${name}`));
    if (shutdownSeconds === 0) return stopAgent();
    if (name === 'SIGPWR') return shutDown();
    // systemd sets this variable for every service.
    if (name === 'SIGINT' || process.env['INVOCATION_ID'] === undefined) return stopAgent();
    void isSystemStopping(deps).then((isShutdown) => (isShutdown ? shutDown() : stopAgent()));
  };
  for (const name of SIGNALS) process.on(name, onSignal);
  return { signal: stop.signal, close: () => SIGNALS.forEach((name) => process.off(name, onSignal)) };
}

/** Without an answer, pods keep running: a restart of the agent must not cost them. */
async function isSystemStopping({ command, warn }: SignalDeps): Promise<boolean> {
  let problem: string;
  try {
    // The exit status is not 0 in any state but `running`.
    const { stdout, stderr } = await command.run('systemctl', ['is-system-running'], { timeoutMs: ASK_MS });
    if (stdout.trim() !== '') return stdout.trim() === 'stopping';
    problem = stderr.trim();
  } catch (error) {
    problem = errorText(error);
  }
  warn(`systemd does not say whether the machine shuts down, so pods are left running: ${problem}`);
  return false;
}
