/** The orderly shutdown of a node, peer or worker (ADR 61). Its steps are loaded only when they are needed. */
import type { Service } from '../../base/lifecycle.js';
import { errorText } from '../../base/log.js';
import { launchedCommand } from '../../platform/host/launcher.js';
import { conditionOf, type Problem } from './condition.js';
import type * as Marks from './node-marks.js';
import type { ShutdownDeps, ShutdownParts, ShutdownSettings } from './parts.js';
import { recordIn, type ShutdownRecord } from './record.js';
import type * as Sequence from './sequence.js';

export type { PeerRoles } from './parts.js';

export interface ShutdownMachine {
  readonly record: ShutdownRecord;
  /** Prepares the init system. Throws if a shutdown would not be orderly. */
  setUp(): Promise<void>;
  /** Reading code from the disk takes real time, which a simulation does not have. */
  loadSequence(): Promise<typeof Sequence>;
  loadMarks(): Promise<typeof Marks>;
}

export interface NodeShutdown extends Service {
  /** Takes at most `shutdownSeconds`, and does not reject. Only a stop of the node may follow. */
  run(): Promise<void>;
}

const machineAt = (dataDir: string): ShutdownMachine => ({
  record: recordIn(dataDir),
  loadSequence: () => import('./sequence.js'),
  loadMarks: () => import('./node-marks.js'),
  async setUp() {
    if (process.env['INVOCATION_ID'] === undefined) return;
    await (await import('./stop-order.js')).ensureStopOrder(launchedCommand);
  },
});

export function createNodeShutdown(
  deps: ShutdownDeps,
  parts: ShutdownParts,
  settings: ShutdownSettings & { readonly dataDir: string },
  machine = machineAt(settings.dataDir),
): NodeShutdown {
  const { log } = deps;
  const { record } = machine;
  const started = new AbortController();
  const failed = (what: string) => (error: unknown) => log.error(what, { error: errorText(error) });

  /** Undoes what the last shutdown left on the Node, and reports problems there. */
  async function resume(): Promise<void> {
    const last = await record.read();
    const problem = await machine.setUp().then(() => incomplete(last), notSetUp);
    if (problem) log.warn(problem.message);
    await parts.nodes.synced;
    if (!last && !problem && !conditionOf(parts.nodes.get('', settings.nodeName))) return;
    const { reportReturn } = await machine.loadMarks();
    await reportReturn(deps, settings.nodeName, problem, started.signal);
    if (!started.signal.aborted) await record.remove();
  }

  return {
    name: 'shutdown',
    start: () => Promise.resolve(void resume().catch(failed('cannot report the last shutdown'))),
    stop: () => Promise.resolve(started.abort()),
    async run() {
      started.abort();
      const note = (problems: readonly string[]) => record.write(problems).catch(failed('cannot record the shutdown'));
      await note(['the agent was killed or failed before it had finished']);
      try {
        const { Shutdown } = await machine.loadSequence();
        await note(await new Shutdown(deps, parts, settings).run());
      } catch (error) {
        failed('the shutdown failed')(error);
      }
    },
  };
}

const incomplete = (problems: readonly string[] = []): Problem | undefined =>
  problems.length === 0
    ? undefined
    : { reason: 'LastShutdownIncomplete', message: `the last shutdown was incomplete: ${problems.join('; ')}` };

const notSetUp = (error: unknown): Problem => ({
  reason: 'NotSetUp',
  message: `at a shutdown, systemd may stop containers before the agent can: ${errorText(error)}`,
});
